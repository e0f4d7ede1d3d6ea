package server

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/server/schedule/broker"
	"github.com/steppe-project/steppe/agent/server/schedule/worker"
)

// A follower keeps its settings, and warns of them when it leads. A refusal changes nothing.
func TestSchedulersOfAFollower(t *testing.T) {
	var log strings.Builder
	s := &Server{schedulers: schedulers{log: slog.New(slog.NewTextHandler(&log, nil)), count: 2}}
	if err := s.SetSchedulers(nil, []string{"system", "batch"}); err != nil || strings.Contains(log.String(), "WARN") {
		t.Fatalf("%v; the log: %s", err, &log)
	}
	one, many := 1, maxSchedulers+1
	if s.SetSchedulers(&many, nil) == nil || s.SetSchedulers(&one, []string{"daemon"}) == nil {
		t.Error("bad settings were accepted")
	}
	if got := fmt.Sprint(s.Schedulers()); got != "2 [_core batch system]" {
		t.Error(got)
	}
	s.schedulers.attach(broker.NewQueue(nil), worker.New(worker.Config{}))
	if !strings.Contains(log.String(), `types="[service sysbatch]"`) {
		t.Errorf("the log: %s", &log)
	}
}
