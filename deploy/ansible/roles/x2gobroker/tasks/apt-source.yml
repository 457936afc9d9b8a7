# Not with the module apt, which needs python3-apt on the host.

- name: Create the directory for the key or the packages
  ansible.builtin.file:
    path: "{{ '/etc/apt/keyrings' if x2gobroker_repository else '/var/cache/x2gobroker' }}"
    state: directory
    mode: "0755"

- name: Add the repository
  ansible.builtin.copy:
    content: "{{ item.text }}\n"
    dest: "{{ item.path }}"
    mode: "0644"
  loop:
    - path: /etc/apt/keyrings/x2gobroker.asc
      text: "{{ lookup('file', x2gobroker_repository_key) if x2gobroker_repository else '' }}"
    - path: /etc/apt/sources.list.d/x2gobroker.list
      text: deb [signed-by=/etc/apt/keyrings/x2gobroker.asc] {{ x2gobroker_repository }}/apt ./
  loop_control:
    label: "{{ item.path }}"
  register: x2gobroker_added
  when: x2gobroker_repository != ''

- name: Copy the packages
  ansible.builtin.copy:
    src: "{{ lookup('fileglob', x2gobroker_packages ~ '/' ~ item ~ '_*.deb') }}"
    dest: /var/cache/x2gobroker/{{ item }}.deb
    mode: "0644"
  loop: "{{ x2gobroker_names }}"
  register: x2gobroker_copied
  when: x2gobroker_repository == ''

# With --check, apt can't see a source that was not written.
- name: Assume that a new source has new packages
  ansible.builtin.set_fact:
    x2gobroker_is_outdated: "{{ ansible_check_mode and (x2gobroker_added is changed or x2gobroker_copied is changed) }}"

- name: Compare the installed packages
  when: not x2gobroker_is_outdated
  check_mode: false
  environment: {LC_ALL: C}
  block:
    - name: Update the package lists
      ansible.builtin.command: apt-get update
      changed_when: false
      register: x2gobroker_lists
      # apt only warns of a repository that it can't use, and would keep the old packages.
      failed_when: x2gobroker_lists.rc != 0 or x2gobroker_repository in x2gobroker_lists.stderr
      when: x2gobroker_repository != ''

    - name: Simulate the installation
      ansible.builtin.command: apt-get install --simulate {{ x2gobroker_apt_arguments }}
      changed_when: false
      register: x2gobroker_simulated

    - name: Note the result
      ansible.builtin.set_fact:
        x2gobroker_is_outdated: "{{ x2gobroker_simulated.stdout_lines | select('match', 'Inst ') | list | length > 0 }}"
