# An example: the hosts of a farm, with their settings.
all:
  vars:
    x2gobroker_repository: https://packages.example.org/x2gobroker
  children:
    ca:
      hosts:
        broker1:
    operators:
      hosts:
        broker1:
    brokers:
      hosts:
        broker[1:2]:
      vars:
        x2gobroker_https: "{{ inventory_dir }}/https"
        x2gobroker_broker_files:
          x2gobroker.conf: |
            [global]
            ignore-primary-group-memberships = no
            autologin-key-type = ecdsa
            [broker_inifile]
            enable = true
            [mesh]
            seeds = {{ groups.brokers | join(', ') }}
          broker/defaults.conf: |
            [daemon]
            DAEMON_BIND_ADDRESS=0.0.0.0:8443
            X2GOBROKER_SSL_CERTFILE=/etc/x2go/broker/ssl/broker.crt
            X2GOBROKER_SSL_KEYFILE=/etc/x2go/broker/ssl/broker.key
          broker/x2gobroker-sessionprofiles.conf: |
            [DEFAULT]
            user=BROKER_USER
            usebrokerpass=true
            [farm]
            name=Desktop
            host=@all
            command=MATE
    servers:
      hosts:
        s[1:300]:
      vars:
        x2gobroker_agent_files:
          x2gobroker-agentd.toml: |
            seeds = {{ groups.brokers | to_json }}
