- name: Report the role
  ansible.builtin.debug:
    msg: would join as {{ x2gobroker_role }}
  changed_when: true
  when: ansible_check_mode

- name: Create a token
  ansible.builtin.command: x2gobroker-ca token --role {{ x2gobroker_role }} --node {{ x2gobroker_node }}
  delegate_to: "{{ x2gobroker_ca }}"
  register: x2gobroker_token

- name: Join with it
  ansible.builtin.command: x2gobroker-join -
  args:
    stdin: "{{ x2gobroker_token.stdout.split() | last }}"
  vars:
    # Otherwise, the journal of the host would contain the token.
    ansible_no_target_syslog: true
  when: not ansible_check_mode
