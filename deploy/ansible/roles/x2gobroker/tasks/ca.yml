- name: Create the CA
  ansible.builtin.command: x2gobroker-ca init --farm {{ x2gobroker_farm }}
  args:
    creates: /var/lib/x2gobroker-ca/issuing.crt

- name: Start its service
  ansible.builtin.systemd:
    name: x2gobroker-ca
    enabled: true
    state: started
  # With --check, the unit may not be installed.
  when: not (ansible_check_mode and x2gobroker_is_outdated)
