// Logs one record with the logger that the argument names.
package main

import (
	"log/slog"
	"os"
	"time"

	"github.com/rs/zerolog"
	"github.com/sirupsen/logrus"
	"go.uber.org/zap"
	"k8s.io/klog/v2"
)

func main() {
	switch os.Args[1] {
	case "zap":
		zap.Must(zap.NewProduction()).Warn("no user info")
	case "zap-console":
		zap.Must(zap.NewDevelopment()).Debug("retrying after an error")
	case "klog":
		klog.InfoS("Watch closed", "err", "too old")
		klog.Flush()
	case "slog":
		slog.New(slog.NewTextHandler(os.Stdout, nil)).Warn("no user info")
	case "slog-json":
		slog.New(slog.NewJSONHandler(os.Stdout, nil)).Error("no user info")
	case "logrus":
		logrus.WithField("error", "timeout").Warn("retrying")
	case "zerolog":
		logger := zerolog.New(os.Stdout).With().Timestamp().Logger()
		logger.Error().Msg("no user info")
	case "zerolog-console":
		logger := zerolog.New(zerolog.ConsoleWriter{Out: os.Stdout, TimeFormat: time.RFC3339}).With().Timestamp().Logger()
		logger.Warn().Msg("no user info")
	}
}
