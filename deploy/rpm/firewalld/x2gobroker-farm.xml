<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>X2Go session broker: farm</short>
  <description>Agents, brokers and the CA, for the other hosts of the farm.</description>
  <port protocol="tcp" port="7464"/>
  <port protocol="tcp" port="7465"/>
  <port protocol="tcp" port="7467"/>
</service>
