# The last package of a role has its service.
x2gobroker_packages_of:
  agent: [x2gobroker-common, x2gobroker-agent]
  broker: [x2gobroker-common, x2gobroker-daemon]
  operator: [x2gobroker-common]
  ca: [x2gobroker-ca]
x2gobroker_service_of:
  agent: x2gobroker-agentd
  broker: x2gobroker-daemon
# The name of the host in its certificate.
x2gobroker_node: "{{ ansible_facts.nodename }}"
# Tells our drains from those of administrators, which stay.
x2gobroker_reason: update by Ansible
x2gobroker_has_spare: "{{ x2gobroker_role == 'broker' and x2gobroker_spare_ca | bool and inventory_hostname != x2gobroker_ca }}"
x2gobroker_names: "{{ (['x2gobroker-ca'] if x2gobroker_has_spare | bool else []) + x2gobroker_packages_of[x2gobroker_role] }}"
x2gobroker_family: "{{ 'apt' if ansible_facts.os_family == 'Debian' else 'dnf' }}"
x2gobroker_apt_arguments: >-
  {{ x2gobroker_names | map('regex_replace', '^(.+)$', '\1' if x2gobroker_repository else '/var/cache/x2gobroker/\1.deb') | join(' ') }}
# A host that is in both groups keeps the files of its roles apart.
x2gobroker_files_of:
  agent: "{{ x2gobroker_agent_files }}"
  broker: "{{ x2gobroker_broker_files }}"
x2gobroker_secret_files:
  # It can hold the first AUTHID of clients.
  x2gobroker.conf: {mode: "0640"}
  broker/sign-on.toml: {mode: "0600", owner: root, group: root}
  # The agent's account owns its certificate.
  x2gobroker-agentd.pgpass: {mode: "0600", owner: "{{ x2gobroker_certificate.stat.pw_name | default('x2gobroker') }}"}
