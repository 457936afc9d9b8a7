- name: Write the configuration
  ansible.builtin.copy:
    content: "{{ item.value }}"
    dest: /etc/x2go/{{ item.key }}
    # The agent's files may belong to its own account.
    group: "{{ omit if item.key.startswith('x2gobroker-agentd.') else 'x2gobroker' }}"
    # x2gobroker.conf can hold the first AUTHID of clients.
    mode: "{{ '0640' if item.key == 'x2gobroker.conf' else '0644' }}"
  loop: "{{ x2gobroker_files | combine(x2gobroker_files_of[x2gobroker_role]) | dict2items }}"
  loop_control:
    label: "{{ item.key }}"
  register: x2gobroker_written
