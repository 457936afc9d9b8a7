- name: Copy the certificate for HTTPS, and its key
  ansible.builtin.copy:
    src: "{{ x2gobroker_https }}/{{ item }}"
    dest: /etc/x2go/broker/ssl/
    owner: root
    group: x2gobroker
    mode: "0640"
  loop: [broker.crt, broker.key]
  when: x2gobroker_role == 'broker' and x2gobroker_https != ''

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

- name: Use it
  ansible.builtin.systemd:
    name: "{{ x2gobroker_service_of[x2gobroker_role] }}"
    state: restarted
  # A new host starts its service when it joins.
  when: x2gobroker_written is changed and x2gobroker_certificate.stat.exists
