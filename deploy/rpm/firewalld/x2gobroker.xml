<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>X2Go session broker</short>
  <description>HTTPS of a broker, for X2Go clients and browsers.</description>
  <port protocol="tcp" port="8443"/>
</service>
