- name: Look for certificates of the host
  ansible.builtin.stat:
    path: /etc/x2go/pki/{{ item }}/leaf.crt
  loop: [agent, broker, gateway, operator]
  register: x2gobroker_roles

- name: Look for the CA
  ansible.builtin.stat:
    path: /var/lib/x2gobroker-ca/issuing.crt
  register: x2gobroker_issuing

# After a promotion, the inventory may still name a host that was reinstalled or retired.
- name: Look for brokers that are in a farm
  ansible.builtin.stat:
    path: /etc/x2go/pki/broker/leaf.crt
  delegate_to: "{{ item }}"
  loop: "{{ groups.brokers | default([]) | difference([inventory_hostname]) }}"
  register: x2gobroker_brokers
  when: not x2gobroker_issuing.stat.exists

- name: Refuse to found a second farm
  ansible.builtin.fail:
    msg: The farm exists, but this host has no CA. Put the host of the CA into the group ca.
  when:
    - not x2gobroker_issuing.stat.exists
    - (x2gobroker_roles.results + x2gobroker_brokers.results) | selectattr('stat.exists') | list != []

- name: Create the CA
  ansible.builtin.command: x2gobroker-ca init --farm {{ x2gobroker_farm }}
  args:
    creates: /var/lib/x2gobroker-ca/issuing.crt

- name: Check that the inventory names the host of the farm's CA
  ansible.builtin.command: x2gobroker-ca members
  changed_when: false

- name: Start its service
  ansible.builtin.systemd:
    name: x2gobroker-ca
    enabled: true
    state: started
  # With --check, the unit may not be installed.
  when: not (ansible_check_mode and x2gobroker_is_outdated)
