- name: Ask for the state of the server
  ansible.builtin.command: x2gobrokerctl status --json {{ x2gobroker_node }}
  delegate_to: "{{ x2gobroker_operator }}"
  changed_when: false
  # The farm forgets servers that are off for a week.
  failed_when: false
  register: x2gobroker_status

- name: Send new sessions to other servers
  ansible.builtin.command: x2gobrokerctl drain {{ x2gobroker_node }} --reason "{{ x2gobroker_reason }}"
  delegate_to: "{{ x2gobroker_operator }}"
  when: >-
    not ansible_check_mode and x2gobroker_status.rc == 0 and
    (x2gobroker_status.stdout | from_json).servers[0].state in ['ready', 'full']
