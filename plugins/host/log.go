//go:build linux

package host

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"strings"
	"sync"

	"github.com/steppe-project/steppe/internal/seq"
)

const (
	// maxLogLine is the longest plugin log line that is logged in full. go-plugin uses the same limit.
	maxLogLine = 64 << 10
	// tailBytes is how much of a plugin's last output is included in the error if it fails to start.
	tailBytes = 2 << 10
)

// lineLog logs a plugin's output line by line. Lines in hclog's JSON format keep their level and attributes. Other lines are
// logged at debug level, or at error level once a panic has begun. It never fails and never blocks longer than the logger.
type lineLog struct {
	log *slog.Logger

	mu      sync.Mutex
	pending []byte
	tail    []byte
	panicky bool
}

func (l *lineLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tail = append(l.tail, p...)
	if len(l.tail) > tailBytes {
		l.tail = append([]byte(nil), l.tail[len(l.tail)-tailBytes:]...)
	}
	l.pending = append(l.pending, p...)
	for {
		line, rest, ok := bytes.Cut(l.pending, []byte("\n"))
		if !ok {
			break
		}
		l.line(line)
		l.pending = rest
	}
	if len(l.pending) > maxLogLine {
		l.line(l.pending)
		l.pending = nil
	}
	if len(l.pending) == 0 {
		l.pending = nil
	}
	return len(p), nil
}

// last returns the tail of the output, without surrounding white space.
func (l *lineLog) last() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.TrimSpace(string(l.tail))
}

func (l *lineLog) line(line []byte) {
	line = bytes.TrimRight(line, "\r")
	if len(line) == 0 {
		return
	}
	var fields map[string]any
	if line[0] == '{' && json.Unmarshal(line, &fields) == nil {
		if message, ok := fields["@message"].(string); ok {
			l.structured(message, fields)
			return
		}
	}
	text := string(line)
	if strings.HasPrefix(text, "panic: ") || strings.HasPrefix(text, "fatal error: ") {
		l.panicky = true
	}
	level := slog.LevelDebug
	if l.panicky {
		level = slog.LevelError
	}
	l.log.Log(context.Background(), level, text)
}

// structured logs one hclog line. It drops the plugin's timestamp, which is practically the same as the host's.
func (l *lineLog) structured(message string, fields map[string]any) {
	name, _ := fields["@level"].(string)
	level := hclogLevel(name)
	if !l.log.Enabled(context.Background(), level) {
		return
	}
	var attrs []any
	if module, ok := fields["@module"].(string); ok && module != "" {
		attrs = append(attrs, "module", module)
	}
	for _, key := range seq.SortedKeys(fields) {
		if !strings.HasPrefix(key, "@") {
			attrs = append(attrs, key, fields[key])
		}
	}
	l.log.Log(context.Background(), level, message, attrs...)
}

func hclogLevel(name string) slog.Level {
	switch name {
	case "info":
		return slog.LevelInfo
	case "warn":
		return slog.LevelWarn
	case "error":
		return slog.LevelError
	}
	return slog.LevelDebug
}
