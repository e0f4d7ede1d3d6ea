package usage

import (
	"fmt"

	"github.com/steppe-project/steppe/internal/seq"
)

// notableWait is the share of its time from which it is worth saying that a task is held back.
const notableWait = 0.1

var waits = [...]struct {
	metric       Metric
	text, remedy string
}{
	{Throttled, "is throttled by its CPU limit", "raise the limit if it is too slow"},
	{MemoryWait, "waits for memory", "raise its memory"},
	{DiskWait, "waits for a disk", "the disk is busy, or the task is at its disk_mbps"},
}

// Waits returns a sentence for each thing that holds back one of the instances, about the task that it holds back most.
func Waits(instances []*Instance) (sentences []string) {
	for _, w := range waits {
		worst, where := 0.0, ""
		for _, in := range instances {
			for _, task := range seq.SortedKeys(in.Tasks) {
				if share := in.Tasks[task][w.metric.String()]; share > worst {
					worst, where = share, fmt.Sprintf("task %s of %s", task, in.Name)
				}
			}
		}
		if worst >= notableWait { // throttling is counted for each core, so it can exceed the time that has passed
			sentences = append(sentences, fmt.Sprintf("%s %s %.0f%% of the time: %s", where, w.text, 100*min(worst, 1), w.remedy))
		}
	}
	return sentences
}
