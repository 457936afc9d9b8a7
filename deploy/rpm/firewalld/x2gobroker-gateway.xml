<?xml version="1.0" encoding="utf-8"?>
<service>
  <short>X2Go session broker: xpra gateway</short>
  <description>The gateway to xpra sessions, for xpra clients and browsers.</description>
  <port protocol="tcp" port="14500"/>
</service>
