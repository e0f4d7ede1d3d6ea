package gossip

import (
	"bytes"
	"context"
	"log"
	"log/slog"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/ratelog"
)

// sink passes memberlist's log lines on to slog.
type sink struct {
	log   *slog.Logger
	lines ratelog.Lines // rate-limited: an agent of another cluster sends several packets a second
	// oneWayUntil suppresses warnings about members that answer only over TCP until this time. It needs no lock, because the
	// log package serializes Write.
	oneWayUntil time.Time
}

// newLogger makes the logger that memberlist wants.
func newLogger(l *slog.Logger) *log.Logger { return log.New(&sink{log: l}, "", 0) }

// prefixes are the levels memberlist writes.
var prefixes = []struct {
	text  string
	level slog.Level
}{
	{"[DEBUG] ", slog.LevelDebug}, {"[INFO] ", slog.LevelInfo}, {"[WARN] ", slog.LevelWarn}, {"[ERR] ", slog.LevelError}, {"[ERROR] ", slog.LevelError},
}

// meanings maps memberlist's log lines about agents of other clusters or regions to clearer messages. memberlist reports these
// cases only in its log. The field "came" is used if the other agent contacted this one. The field "asked" is used if this
// agent made the contact, and is "" if Join reports the error anyway.
var meanings = []struct{ text, came, asked string }{
	{"no installed keys could decrypt the message",
		"an agent of another cluster was refused: its encrypt key differs (or one of the two missed a change of the key)",
		"this agent was refused: its encrypt key differs from the one there; set the same encrypt key on all agents of a cluster"},
	{"encryption is configured but remote state is not encrypted",
		"an agent was refused: it has no encrypt key, this cluster has one",
		"this agent has an encrypt key, the one there has none; set the same encrypt key on all agents of a cluster"},
	{"remote state is encrypted and encryption is not configured",
		"an agent was refused: it has an encrypt key, this agent has none",
		"this agent was refused: it has no encrypt key, the cluster there has one; set the same encrypt key on all agents of a cluster"},
	{text: "discarding packet with unacceptable label", came: "an agent of another region was refused"},
	{text: "discarding stream with unacceptable label", came: "an agent of another region was refused"},
	{text: errOtherCluster.Error(), came: "an agent of another cluster was kept apart"},
	{text: "unexpected double packet label header", came: "an agent of another region was refused"},
}

// The prefix and the suffix of memberlist log lines that are dropped, because NotifyConflict and NotifyAlive log
// the same more clearly.
const (
	conflict = "Conflicting address for "
	refused  = "': refused"
)

// Prefixes of harmless memberlist log lines. Every agent writes them after a restart, when it corrects what others
// remember of it.
const (
	aliveAnew = "Refuting an alive message"
	suspected = "Refuting a suspect message"
)

// Prefixes of memberlist log lines that repeat endlessly if an agent is behind a NAT. Other agents log the first two about that
// agent, and it logs the last one about each of them.
const (
	unanswered = "Suspect "
	marked     = "Marking "
	onlyTCP    = "Was able to connect to "
)

// oneWayPause is the minimum time between two warnings that a peer is reachable only over TCP, not UDP.
const oneWayPause = 24 * time.Hour

// Write implements io.Writer; the log package calls it once per line.
func (s *sink) Write(p []byte) (int, error) {
	line := strings.TrimPrefix(string(bytes.TrimSpace(p)), "memberlist: ")
	level := slog.LevelInfo
	for _, pre := range prefixes {
		if rest, ok := strings.CutPrefix(line, pre.text); ok {
			line = rest
			level = pre.level
			break
		}
	}
	line = strings.TrimPrefix(line, "memberlist: ")
	if strings.HasPrefix(line, aliveAnew) || strings.HasPrefix(line, suspected) {
		line, _, _ = strings.Cut(line, " meta:(") // drop the binary metadata
		level = slog.LevelInfo
	}
	if strings.HasPrefix(line, conflict) || strings.HasSuffix(line, refused) || s.stranger(line) {
		return len(p), nil
	}
	switch {
	case strings.HasPrefix(line, onlyTCP):
		s.oneWay(line)
	case strings.HasPrefix(line, unanswered), strings.HasPrefix(line, marked):
		s.lines.Log(s.log, level, line, line)
	default:
		s.log.Log(context.Background(), level, line)
	}
	return len(p), nil
}

func (s *sink) oneWay(line string) {
	if time.Now().Before(s.oneWayUntil) {
		s.log.Debug(line)
		return
	}
	s.oneWayUntil = time.Now().Add(oneWayPause)
	s.log.Warn("another agent answers by TCP but not by UDP, which is usual behind a NAT; otherwise, open the gossip port for UDP. This is said once a day",
		"detail", line)
}

// stranger logs an explanation if the line is about an agent of another cluster or region, and reports whether it
// was.
func (s *sink) stranger(line string) bool {
	for _, m := range meanings {
		if !strings.Contains(line, m.text) {
			continue
		}
		means := m.came
		role := "from"
		peer := peerOf(line)
		if to := askedOf(line); to != "" && m.asked != "" {
			means = m.asked
			role = "asked"
			peer = to
		}
		s.lines.Log(s.log, slog.LevelWarn, means+peer, means, role, peer, "detail", line)
		return true
	}
	return false
}

// askedOf returns the peer that this agent contacted, according to a log line. It returns "" for a line about an
// incoming contact.
func askedOf(line string) string {
	for _, begin := range []string{"failed to join ", "Push/Pull with "} {
		if rest, ok := strings.CutPrefix(line, begin); ok {
			peer, _, _ := strings.Cut(rest, " ")
			return strings.TrimSuffix(peer, ":")
		}
	}
	return ""
}

// peerOf is the host in memberlist's "from=host:port" at the end of a line.
func peerOf(line string) string {
	_, from, ok := strings.Cut(line, "from=")
	if !ok {
		return ""
	}
	from, _, _ = strings.Cut(from, " ")
	if i := strings.LastIndexByte(from, ':'); i > 0 {
		from = from[:i]
	}
	return from
}
