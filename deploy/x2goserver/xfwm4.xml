<?xml version="1.0" encoding="UTF-8"?>
<!-- Under x2goagent, the compositor paints title bars black, and multiplies the CPU time of each key. -->
<channel name="xfwm4" version="1.0">
  <property name="general" type="empty">
    <property name="use_compositing" type="bool" value="false"/>
  </property>
</channel>
