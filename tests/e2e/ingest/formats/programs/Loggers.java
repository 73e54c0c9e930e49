/** Logs one record with the logger that the argument names. */
public class Loggers {
    public static void main(String[] arguments) {
        switch (arguments[0]) {
            case "jul" -> java.util.logging.Logger.getLogger("shop").severe("no user info");
            case "logback" -> org.slf4j.LoggerFactory.getLogger("shop").error("no user info", failure());
            default -> org.apache.logging.log4j.LogManager.getLogger("shop").warn("retrying after an error", failure());
        }
    }

    private static Exception failure() {
        return new IllegalStateException("no account", new java.io.IOException("timeout"));
    }
}
