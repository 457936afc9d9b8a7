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
            keep-history = 7d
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
