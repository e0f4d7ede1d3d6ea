package follow

import (
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
)

// PrintTask prints when a task has run and how often it was restarted, and if asked, its events with the last lines of each crash.
func PrintTask(o *base.IO, st *model.TaskState, withEvents bool) {
	o.Print("Started: %s   Finished: %s   Restarts: %d", base.Time(st.StartedAt), base.Time(st.FinishedAt), st.Restarts)
	if !withEvents || len(st.Events) == 0 {
		return
	}
	var rows [][]string
	for _, e := range slices.Backward(st.Events) {
		rows = append(rows, []string{base.Time(time.Unix(0, e.Time)), e.Type, e.DisplayMessage})
		for line := range strings.Lines(e.Details[standing.DetailOutput]) {
			rows = append(rows, []string{"", "", "| " + strings.TrimSpace(line)})
		}
	}
	o.Print("Recent Events:")
	o.Table([]string{"Time", "Type", "Description"}, rows)
}
