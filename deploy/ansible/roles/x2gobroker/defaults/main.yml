# What the host is for the farm: agent (an X2Go server), broker, operator or ca.
x2gobroker_role: agent
# The address of a repository from `cargo xtask release`, and a copy of its public key on this computer.
x2gobroker_repository: ""
x2gobroker_repository_key: "{{ inventory_dir }}/x2gobroker.asc"
# Without a repository: the folder on this computer to which `cargo xtask package` has written Debian packages.
x2gobroker_packages: "{{ playbook_dir }}/../../target/package"
# Files below /etc/x2go, with their text: for brokers, for X2Go servers, and for both. Other files don't change.
# Users can read them, except x2gobroker.conf, broker/sign-on.toml and x2gobroker-agentd.pgpass.
x2gobroker_broker_files: {}
x2gobroker_agent_files: {}
x2gobroker_files: {}
# A folder on this computer with broker.crt and broker.key, for HTTPS. If empty, none are copied.
x2gobroker_https: ""
# Whether this broker gets a spare CA, unless it has one. The CA's key then passes through this computer.
x2gobroker_spare_ca: false
# The name of the farm in its certificates. It can't change later.
x2gobroker_farm: farm
# The host of the CA, and one with the role operator.
x2gobroker_ca: "{{ groups.ca[0] }}"
x2gobroker_operator: "{{ groups.operators[0] }}"
