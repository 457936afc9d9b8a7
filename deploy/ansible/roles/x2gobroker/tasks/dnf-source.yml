- name: Demand a repository
  ansible.builtin.assert:
    that: x2gobroker_repository != ''
    fail_msg: set x2gobroker_repository; only Debian and Ubuntu can install from a folder
    quiet: true

- name: Copy the key of the repository
  ansible.builtin.copy:
    src: "{{ x2gobroker_repository_key }}"
    dest: /etc/pki/rpm-gpg/RPM-GPG-KEY-x2gobroker
    mode: "0644"

- name: Add the repository
  ansible.builtin.yum_repository:
    name: x2gobroker
    description: x2gobroker
    baseurl: "{{ x2gobroker_repository }}/rpm"
    gpgkey: file:///etc/pki/rpm-gpg/RPM-GPG-KEY-x2gobroker
    gpgcheck: true
    repo_gpgcheck: true
    skip_if_unavailable: false
  register: x2gobroker_added

- name: Simulate the installation
  ansible.builtin.dnf:
    name: "{{ x2gobroker_names }}"
    state: latest
    update_cache: true
  check_mode: true
  register: x2gobroker_simulated
  # With --check, dnf can't see a repository that was not written.
  when: not (ansible_check_mode and x2gobroker_added is changed)

- name: Note the result
  ansible.builtin.set_fact:
    x2gobroker_is_outdated: "{{ x2gobroker_simulated is skipped or x2gobroker_simulated is changed }}"
