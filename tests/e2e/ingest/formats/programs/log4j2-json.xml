<Configuration>
  <Appenders>
    <Console name="out"><JsonTemplateLayout/></Console>
  </Appenders>
  <Loggers><Root level="info"><AppenderRef ref="out"/></Root></Loggers>
</Configuration>
