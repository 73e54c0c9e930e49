<configuration>
  <appender name="out" class="ch.qos.logback.core.ConsoleAppender">
    <encoder><pattern>%d [%thread] %-5level %logger - %msg%n</pattern></encoder>
  </appender>
  <root><appender-ref ref="out"/></root>
</configuration>
