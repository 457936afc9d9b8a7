- name: Report the packages
  ansible.builtin.debug:
    msg: would install or update {{ x2gobroker_names | join(' and ') }}
  changed_when: true
  when: ansible_check_mode

- name: Install with apt
  ansible.builtin.command: >-
    apt-get install --yes -o DPkg::Lock::Timeout=120 -o DPkg::Options::=--force-confold {{ x2gobroker_apt_arguments }}
  environment: {DEBIAN_FRONTEND: noninteractive}
  when: x2gobroker_family == 'apt' and not ansible_check_mode

- name: Install with dnf
  ansible.builtin.dnf:
    name: "{{ x2gobroker_names }}"
    state: latest
  when: x2gobroker_family == 'dnf' and not ansible_check_mode
