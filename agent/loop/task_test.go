package loop

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/tenancy"
)

func TestTasks(t *testing.T) {
	for _, c := range []struct {
		name    string
		task    Task
		wakes   bool
		results string // of the runs in order: a letter is an error with that text, and anything else is success
		runs    string
		logged  string
	}{
		{name: "once without a trigger", runs: "[0s]"},
		{name: "by interval", task: Task{Interval: 4 * time.Second}, runs: "[0s 4s 8s]"},
		{name: "by its table", task: Task{Tables: []state.Table{state.TableNamespaces}}, runs: "[0s 5s]"},
		{name: "not by another table", task: Task{Tables: []state.Table{state.TableJobs}}, runs: "[0s]"},
		{name: "by its channel", wakes: true, runs: "[0s 5s]"},
		{name: "a brief failure is not logged", results: "aa", runs: "[0s 250ms 750ms]"},
		{name: "a lasting one is logged once", results: "aaaaaa", runs: "[0s 250ms 750ms 1.75s 3.75s 7.75s]", logged: "a"},
		{name: "a change ends the backoff", wakes: true, results: "aaaaa", runs: "[0s 250ms 750ms 1.75s 3.75s 5s]", logged: "a"},
		{
			name: "another error is logged too", task: Task{MaxBackoff: time.Second}, results: "aaaaaab",
			runs: "[0s 250ms 750ms 1.75s 2.75s 3.75s 4.75s 5.75s]", logged: "ab",
		},
		{name: "a success resets the backoff", task: Task{Interval: 6 * time.Second}, results: "aa.a", runs: "[0s 250ms 750ms 6.75s 7s]"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				store := state.New()
				wake := make(chan struct{}, 1)
				time.AfterFunc(5*time.Second, func() {
					txn := store.Begin(1)
					txn.Put(&tenancy.Namespace{Name: "n"})
					txn.Publish()
					wake <- struct{}{}
				})
				task := c.task
				if c.wakes {
					task.Wake = wake
				}
				start := time.Now()
				var runs []time.Duration
				task.Run = func(context.Context) error {
					i := len(runs)
					runs = append(runs, time.Since(start))
					if i < len(c.results) && c.results[i] != '.' {
						return errors.New(c.results[i : i+1])
					}
					return nil
				}
				var log bytes.Buffer
				RunTasks(ctx, store, slog.New(slog.NewTextHandler(&log, nil)), task)
				logged := ""
				for _, after := range strings.Split(log.String(), "error=")[1:] {
					logged += after[:1]
				}
				if fmt.Sprint(runs) != c.runs || logged != c.logged {
					t.Errorf("ran at %v and logged %q, want %s and %q", runs, logged, c.runs, c.logged)
				}
			})
		})
	}
}

func TestTaskEndsWithTheTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var log bytes.Buffer
		runs := 0
		returned := false
		RunTasks(ctx, state.New(), slog.New(slog.NewTextHandler(&log, nil)), Task{Run: func(ctx context.Context) error {
			runs++
			if runs == 1 {
				return errors.New("brief")
			}
			<-ctx.Done()
			returned = true
			return ctx.Err()
		}})
		if !returned || log.Len() > 0 {
			t.Errorf("the task has returned: %t; logged %q", returned, log.String())
		}
	})
}

func TestTaskRunsWhenDueAndIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		start := time.Now()
		due := map[int]time.Time{1: start.Add(time.Second), 2: start.Add(4 * time.Second)} // by the number of runs so far
		var calls []string
		task := Continuous(func(context.Context) { calls = append(calls, "run "+time.Since(start).String()) })
		task.Due = func() time.Time { return due[len(calls)] }
		task.Close = func() { calls = append(calls, "close "+time.Since(start).String()) }
		RunTasks(ctx, state.New(), slog.New(slog.DiscardHandler), task)
		if got, want := strings.Join(calls, ", "), "run 0s, run 1s, run 4s, close 10s"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

func TestEach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		store, start := state.New(), time.Now()
		time.AfterFunc(time.Second, func() {
			txn := store.Begin(1)
			txn.Put(&tenancy.Namespace{Name: "n"})
			txn.Publish()
		})
		keys := func() []string {
			if store.Snapshot().Namespace("n") == nil {
				return []string{"short", "short"}
			}
			return []string{"short", "long"}
		}
		events := make(chan string, 10)
		run := func(ctx context.Context, key string) {
			events <- fmt.Sprint(key, " at ", time.Since(start))
			select {
			case <-time.After(map[string]time.Duration{"short": 6 * time.Second, "long": time.Hour}[key]):
			case <-ctx.Done():
				time.Sleep(time.Second)
			}
		}
		RunTasks(ctx, store, slog.New(slog.DiscardHandler), Each(keys, run, state.TableNamespaces))
		events <- fmt.Sprint("end at ", time.Since(start))
		for _, want := range []string{"short at 0s", "long at 1s", "short at 6s", "end at 11s"} {
			if got := <-events; got != want {
				t.Fatalf("got %s, want %s", got, want)
			}
		}
	})
}
