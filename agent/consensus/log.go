package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/steppe-project/steppe/internal/ratelog"
)

// sink passes the raft libraries' log lines on to slog.
type sink struct {
	log   *slog.Logger
	lines *ratelog.Lines
}

// newLogger returns an hclog.Logger for the Raft libraries that writes to log.
func newLogger(log *slog.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "raft", Output: io.Discard, Level: hclog.Off})
	l.RegisterSink(sink{log, new(ratelog.Lines)})
	return l
}

var levels = map[hclog.Level]slog.Level{
	hclog.Trace: slog.LevelDebug, hclog.Debug: slog.LevelDebug, hclog.Info: slog.LevelInfo,
	hclog.Warn: slog.LevelWarn, hclog.Error: slog.LevelError,
}

// logRule adjusts how one of Raft's messages is logged. It can lower the message's level, but never raises it.
type logRule struct {
	level slog.Level
	// peerKey is the argument that identifies the peer. If it is set, the message is rate-limited per peer.
	peerKey string
	// cause, if set, restricts the rule to messages that carry this error.
	cause error
}

// logRules covers the messages that Raft logs several times a second while a server is down, and those that are
// normal during bootstrap, joining and restoring.
var logRules = map[string]logRule{
	"failed to heartbeat to":                     {level: slog.LevelWarn, peerKey: "peer"},
	"failed to appendEntries to":                 {level: slog.LevelWarn, peerKey: "peer"},
	"failed to pipeline appendEntries":           {level: slog.LevelWarn, peerKey: "peer"},
	"failed to start pipeline replication to":    {level: slog.LevelWarn, peerKey: "peer"},
	"failed to install snapshot":                 {level: slog.LevelWarn, peerKey: "peer"},
	"failed to send snapshot to":                 {level: slog.LevelWarn, peerKey: "peer"},
	"failed to contact":                          {level: slog.LevelWarn, peerKey: "server-id"},
	"failed to make requestVote RPC":             {level: slog.LevelWarn, peerKey: "target"},
	"appendEntries rejected, sending older logs": {level: slog.LevelInfo, peerKey: "peer"},
	"failed to get previous log":                 {level: slog.LevelDebug, cause: raft.ErrLogNotFound},
	"failed to get log":                          {level: slog.LevelDebug, cause: raft.ErrLogNotFound},
	"skipping application of old log":            {level: slog.LevelDebug},
	"found temporary snapshot":                   {level: slog.LevelDebug}, // one that is being written
}

// Accept implements hclog.SinkAdapter.
func (s sink) Accept(name string, level hclog.Level, msg string, args ...any) {
	l := levels[level]
	peerKey := ""
	m, known := logRules[msg]
	if known = known && (m.cause == nil || errors.Is(failure(args), m.cause)); known {
		l, peerKey = min(l, m.level), m.peerKey
	}
	if !s.log.Enabled(context.Background(), l) {
		return
	}
	attrs := make([]any, 0, len(args)/2+1)
	peer := ""
	attrs = append(attrs, slog.String("component", name))
	for i := 0; i+1 < len(args); i += 2 {
		// Values may be mutable objects, so they are formatted right away.
		key, value := fmt.Sprint(args[i]), render(args[i+1])
		attrs = append(attrs, slog.String(key, value))
		if key == peerKey {
			peer = value
		}
	}
	if peer != "" {
		s.lines.Log(s.log, l, msg+peer, msg, attrs...)
		return
	}
	s.log.Log(context.Background(), l, msg, attrs...)
}

// failure returns the first error among a message's arguments, or nil.
func failure(args []any) error {
	for i := 0; i+1 < len(args); i += 2 {
		if err, ok := args[i+1].(error); ok {
			return err
		}
	}
	return nil
}

// render formats a log value as text.
func render(value any) string {
	if f, ok := value.(hclog.Format); ok && len(f) > 0 {
		return fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
	}
	return fmt.Sprint(value)
}
