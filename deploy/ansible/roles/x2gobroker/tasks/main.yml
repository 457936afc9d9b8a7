# This sets x2gobroker_is_outdated.
- name: Look for new packages
  ansible.builtin.include_tasks: "{{ x2gobroker_family }}-source.yml"

- name: Look for the certificate of the host
  ansible.builtin.stat:
    path: /etc/x2go/pki/{{ x2gobroker_role }}/leaf.crt
  register: x2gobroker_certificate

- name: Drain the server before an update
  ansible.builtin.include_tasks: drain.yml
  when: x2gobroker_role == 'agent' and x2gobroker_certificate.stat.exists and x2gobroker_is_outdated

- name: Install the packages
  ansible.builtin.include_tasks: install.yml
  when: x2gobroker_is_outdated

- name: Set up the CA
  ansible.builtin.include_tasks: ca.yml
  when: x2gobroker_role == 'ca'

- name: Set up the service
  ansible.builtin.include_tasks: service.yml
  when: x2gobroker_role in x2gobroker_service_of

- name: Join the farm
  ansible.builtin.include_tasks: join.yml
  when: x2gobroker_role != 'ca' and not x2gobroker_certificate.stat.exists

- name: Keep a spare CA
  ansible.builtin.include_tasks: spare.yml
  when: x2gobroker_has_spare | bool

- name: Check the host
  ansible.builtin.include_tasks: check.yml
  when: x2gobroker_role in x2gobroker_service_of and not ansible_check_mode
