- name: Write the configuration
  ansible.builtin.copy:
    content: "{{ item.value }}"
    dest: /etc/x2go/{{ item.key }}
    owner: "{{ permissions.owner | default(omit) }}"
    # The agent's files may belong to its own account.
    group: "{{ omit if item.key.startswith('x2gobroker-agentd.') else permissions.group | default('x2gobroker') }}"
    mode: "{{ permissions.mode | default('0644') }}"
  vars:
    permissions: "{{ x2gobroker_secret_files[item.key] | default({}) }}"
  no_log: "{{ item.key in x2gobroker_secret_files }}"
  loop: "{{ x2gobroker_files | combine(x2gobroker_files_of[x2gobroker_role]) | dict2items }}"
  loop_control:
    label: "{{ item.key }}"
  register: x2gobroker_written
