// Logs one record with the logger that the argument names.
import bunyan from "bunyan";
import pino from "pino";
import winston from "winston";

const loggers = {
  pino: () => pino().info({ err: null }, "recovered from an error"),
  bunyan: () => bunyan.createLogger({ name: "shop" }).fatal("no user info"),
  winston: () => {
    const format = winston.format.combine(winston.format.timestamp(), winston.format.json());
    const logger = winston.createLogger({ format, transports: [new winston.transports.Console()] });
    logger.warn("no user info", { account: { level: "debug" } });
  },
};
loggers[process.argv[2]]();
