- name: Write the configuration
  ansible.builtin.copy:
    content: "{{ item.value }}"
    dest: /etc/x2go/{{ item.key }}
    group: x2gobroker
    # x2gobroker.conf can hold the first AUTHID of clients.
    mode: "{{ '0640' if item.key == 'x2gobroker.conf' else '0644' }}"
  loop: "{{ x2gobroker_files | combine(x2gobroker_files_of[x2gobroker_role]) | dict2items }}"
  loop_control:
    label: "{{ item.key }}"
  register: x2gobroker_written

- name: Install the certificate for HTTPS, and its key
  ansible.builtin.command: x2gobroker-setup --certificate - --key -
  args:
    stdin: "{{ query('file', x2gobroker_https + '/broker.crt', x2gobroker_https + '/broker.key') | join('\n') }}"
  # Otherwise, the journal of the host would contain the key.
  vars: {ansible_no_target_syslog: true}
  register: x2gobroker_setup
  changed_when: "'Wrote' in x2gobroker_setup.stdout"
  when: x2gobroker_role == 'broker' and x2gobroker_https != ''
