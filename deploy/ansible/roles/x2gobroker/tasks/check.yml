# After the join. Before it, this command would set up a whole farm on the host of the CA.
- name: Install the certificate for HTTPS, and its key
  ansible.builtin.command: x2gobroker-setup --certificate - --key -
  args:
    stdin: "{{ query('file', x2gobroker_https + '/broker.crt', x2gobroker_https + '/broker.key') | join('\n') }}"
  # Otherwise, the journal of the host would contain the key.
  vars: {ansible_no_target_syslog: true}
  register: x2gobroker_setup
  changed_when: "'Wrote' in x2gobroker_setup.stdout"
  when: x2gobroker_role == 'broker' and x2gobroker_https != ''

# systemd waits until the service is ready.
- name: Let the service use its configuration
  ansible.builtin.systemd:
    name: "{{ x2gobroker_service_of[x2gobroker_role] }}"
    state: "{{ 'restarted' if x2gobroker_written is changed else 'started' }}"

- name: Wait until the server is ready
  ansible.builtin.command: x2gobrokerctl status --json {{ x2gobroker_node }}
  delegate_to: "{{ x2gobroker_operator }}"
  changed_when: false
  register: x2gobroker_status
  until: >-
    x2gobroker_status is success and
    (x2gobroker_status.stdout | from_json).servers[0].state in ['ready', 'full', 'draining']
  retries: 20
  delay: 3
  when: x2gobroker_role == 'agent'

- name: Let users start sessions there again
  ansible.builtin.command: x2gobrokerctl undrain {{ x2gobroker_node }}
  delegate_to: "{{ x2gobroker_operator }}"
  when: x2gobroker_role == 'agent' and (x2gobroker_status.stdout | from_json).servers[0].reason == x2gobroker_reason
