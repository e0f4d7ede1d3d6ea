// Package ratelog rate-limits log lines that repeat.
//
// Contract and invariants:
//
//   - The first line of a key is written, and then one each Pause, which tells how many
//     were left out.
//   - At most maxKeys are remembered: beyond that, all are forgotten.
//
// Example:
//
//	lines.Log(log, slog.LevelWarn, addr, "cannot reach a server", "addr", addr)
package ratelog

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// Pause is the minimum time between two lines with the same key.
const Pause = time.Minute

const maxKeys = 256

// Lines rate-limits log lines by key. The zero value is ready to use, and it is safe for concurrent use.
type Lines struct {
	mu   sync.Mutex
	said map[string]*line
}

type line struct {
	until time.Time // the line is suppressed until then
	left  int       // how often it was suppressed since it was last written
}

// Log writes a line, unless one with the same key was written within Pause. The attribute left_out counts the
// lines suppressed since then.
func (l *Lines) Log(log *slog.Logger, level slog.Level, key, msg string, args ...any) {
	left, due := l.due(key, time.Now())
	if !due {
		return
	}
	if left > 0 {
		args = append(args, "left_out", left)
	}
	log.Log(context.Background(), level, msg, args...)
}

// due reports whether a line should be logged, and how many lines with its key were suppressed.
func (l *Lines) due(key string, now time.Time) (left int, due bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	old := l.said[key]
	if old != nil && now.Before(old.until) {
		old.left++
		return 0, false
	}
	if l.said == nil || len(l.said) >= maxKeys {
		l.said = make(map[string]*line)
	}
	l.said[key] = &line{until: now.Add(Pause)}
	if old != nil {
		left = old.left
	}
	return left, true
}
