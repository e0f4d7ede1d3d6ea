package exits

import (
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/model"
)

var events = map[string]model.TaskEvent{
	"start": {Type: model.EventStarted}, "pull": {Type: model.EventDriver}, "refusal": {Type: model.EventDriverFailure},
	"0": {Type: model.EventTerminated}, "1": {Type: model.EventTerminated, ExitCode: 1}, "143": {Type: model.EventTerminated, ExitCode: 143},
	"segv":    {Type: model.EventTerminated, ExitCode: 139, Signal: 11},
	"oom":     {Type: model.EventTerminated, ExitCode: 137, Signal: 9, Details: map[string]string{"oom_killed": "true"}},
	"boot":    {Type: model.EventTerminated, ExitCode: -1, Message: string(errtext.MachineBooted)},
	"vanish":  {Type: model.EventTerminated, ExitCode: -1},
	"again":   {Type: model.EventRestarting},
	"repeat":  {Type: model.EventRestarting, RestartReason: model.ReasonRepeats},
	"give-up": {Type: model.EventNotRestarting},
	"restart": {Type: model.EventRestartSignal},
	"sick":    {Type: model.EventRestartSignal, RestartReason: "its check fails"},
	"kill":    {Type: model.EventKilling},
}

func history(words string) *model.TaskState {
	task := &model.TaskState{Restarts: 9}
	for i, word := range strings.Fields(words) {
		e := events[word]
		e.Time = int64(10 + i)
		task.Events = append(task.Events, &e)
	}
	return task
}

func TestKinds(t *testing.T) {
	for words, want := range map[string][]Kind{
		"start 1 again start segv again":                   {Crashed, Crashed},
		"refusal again start oom":                          {Crashed, Crashed},
		"start 0 again start 0 give-up":                    {Quit, Quit},
		"start 0 repeat start 0":                           {Repeated, Finished},
		"start 0 restart start 0":                          {Finished, Requested, Finished},
		"start 143 again start vanish start boot":          {Killed, Lost, Rebooted},
		"start restart kill 1 start kill 143":              {Requested, Requested},
		"start sick kill 143 again":                        {Crashed},
		"start 1 again restart start 1":                    {Crashed, Requested, Crashed},
		"1 start pull pull pull pull pull pull pull start": nil, // the request to stop may have been dropped
	} {
		var got []Kind
		for e := range Of(history(words)) {
			got = append(got, e.Kind)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", words, got, want)
		}
	}
}

func TestDroppedFailuresAreAllowedFor(t *testing.T) {
	for words, want := range map[string]int{
		"start 1 again start 1 again":                        2,
		"pull pull start 1 again pull pull start 1 again":    3,
		"restart kill 143 start 1 again start 1 again start": 2,
	} {
		if got := FailuresSince(history(words), 0); got != want {
			t.Errorf("%s: got %d, want %d", words, got, want)
		}
	}
}
