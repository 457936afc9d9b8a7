galaxy_info:
  role_name: x2gobroker
  author: the contributors of x2gobroker
  description: Sets up and updates the brokers, X2Go servers and CA of an x2gobroker farm.
  license: AGPL-3.0-or-later
  min_ansible_version: "2.14"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
    - name: Ubuntu
      versions: [jammy, noble]
    - name: EL
      versions: ["8", "9"]
  galaxy_tags: [x2go, broker, desktop, remote]
dependencies: []
