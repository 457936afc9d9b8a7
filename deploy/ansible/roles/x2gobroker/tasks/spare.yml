- name: Look for the spare CA
  ansible.builtin.stat:
    path: /var/lib/x2gobroker-spare-ca/ca.pem
  register: x2gobroker_spare

- name: Report the spare CA
  ansible.builtin.debug:
    msg: would store a spare CA
  changed_when: true
  when: ansible_check_mode and not x2gobroker_spare.stat.exists

- name: Copy the CA
  when: not ansible_check_mode and not x2gobroker_spare.stat.exists
  # Both tasks handle its key.
  no_log: true
  block:
    - name: Export it
      ansible.builtin.command: x2gobroker-ca export
      delegate_to: "{{ x2gobroker_ca }}"
      register: x2gobroker_export

    - name: Store it
      ansible.builtin.command: x2gobroker-ca store-spare
      args:
        stdin: "{{ x2gobroker_export.stdout }}"
