- name: Report the role
  ansible.builtin.debug:
    msg: would join as {{ x2gobroker_role }}
  changed_when: true
  when: ansible_check_mode

# As x2gobroker-setup does it. If the broker needs the shared account, the host keeps it.
- name: Give the agent of a broker an account of its own
  ansible.builtin.command: x2gobroker-setup --separate-accounts
  args:
    removes: /etc/x2go/pki/broker/leaf.crt
    creates: /etc/x2go/pki/agent/roots.pem
  register: x2gobroker_accounts
  failed_when: x2gobroker_accounts.rc not in [0, 1]
  when: x2gobroker_role == 'agent' and not ansible_check_mode

- name: Report a shared account
  ansible.builtin.debug:
    var: x2gobroker_accounts.stderr
  when: x2gobroker_accounts.rc | default(0) != 0

- name: Create a token
  ansible.builtin.command: x2gobroker-ca token --role {{ x2gobroker_role }} --node {{ x2gobroker_node }}
  delegate_to: "{{ x2gobroker_ca }}"
  register: x2gobroker_token

- name: Join with it
  ansible.builtin.command: x2gobroker-join -
  args:
    stdin: "{{ x2gobroker_token.stdout.split() | last }}"
  vars:
    # Otherwise, the journal of the host would contain the token.
    ansible_no_target_syslog: true
  when: not ansible_check_mode
