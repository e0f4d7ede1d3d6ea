package fsm_test

import (
	"compress/gzip"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/feature"
)

// The feature levels of earlier releases at which tests begin.
const (
	levelBase        feature.Level = 1
	levelSeats       feature.Level = 2
	levelOrder       feature.Level = 3
	levelGangs       feature.Level = 12
	levelAgain       feature.Level = 13
	levelServices    feature.Level = 25
	levelVolumes     feature.Level = 28
	levelIngress     feature.Level = 34
	levelAutoscaling feature.Level = 37
	levelCopies      feature.Level = 40
	levelMesh        feature.Level = 41
	levelPolicies    feature.Level = 42
	levelObjects     feature.Level = 43
	levelKeeping     feature.Level = 44
	levelOperators   feature.Level = 47
	levelUpkeep      feature.Level = 48
	levelRegions     feature.Level = 51
	levelOperations  feature.Level = 52
	levelGates       feature.Level = 53
	levelAppRecords  feature.Level = 54
	levelPostgres    feature.Level = 55
	levelStacks      feature.Level = 56
)

// oldLog is a log from before a rule, with the hash of the state that the last release makes of it. The file has one on each
// line, the short ones first. A command's Body is base64.
type oldLog struct {
	Rule    string
	Hash    string
	Entries []fsm.Entry
}

func oldLogs(t *testing.T) (logs []oldLog) {
	file, err := os.Open("testdata/old_logs.jsonl.gz")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	lines, err := gzip.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}
	for in := json.NewDecoder(lines); in.More(); {
		var log oldLog
		if err := in.Decode(&log); err != nil {
			t.Fatal(err)
		}
		logs = append(logs, log)
	}
	return logs
}

func (l oldLog) replay() string {
	machine := fsm.New(state.New())
	for _, e := range l.Entries {
		machine.Apply(e)
	}
	return fmt.Sprintf("%x", machine.Store().Snapshot().Hash())
}

func TestOldLogsGiveTheSameState(t *testing.T) {
	for _, log := range oldLogs(t) {
		if got := log.replay(); got != log.Hash {
			t.Errorf("the log from before %s gives the state %s, want %s", log.Rule, got, log.Hash)
		}
	}
}

func TestEveryOldRuleIsNeeded(t *testing.T) {
	logs := oldLogs(t)
	for rule := range fsm.Rules {
		level, restore := fsm.AlwaysFollow(rule)
		needed := slices.ContainsFunc(logs, func(log oldLog) bool { return log.replay() != log.Hash })
		restore()
		if !needed {
			t.Errorf("no old log depends on rule %d, of level %d: add one, or delete the rule", rule, level)
		}
	}
}
