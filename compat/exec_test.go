package compat

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/hashicorp/nomad/api"
)

// TestExec runs commands beside a task as the client of the API does: with and without
// a terminal.
func TestExec(t *testing.T) {
	c := client(t)
	stub := register(t, c, sleeper("exec", 1), 1)[0]
	alloc, _, err := c.Allocations().Info(stub.ID, nil)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	run := func(tty bool, in io.Reader, sizes chan api.TerminalSize, task string, command ...string) (int, string, string, error) {
		var out, errOut bytes.Buffer
		code, err := c.Allocations().Exec(ctx, alloc, task, tty, command, in, &out, &errOut, sizes, nil)
		return code, out.String(), errOut.String(), err
	}

	code, out, errOut, err := run(false, strings.NewReader("words"), nil, "main", "/bin/sh", "-c", "cat; echo err >&2; exit 3")
	if err != nil || code != 3 || out != "words" || errOut != "err\n" {
		t.Errorf("without a terminal: %d %q %q %v", code, out, errOut, err)
	}

	sizes := make(chan api.TerminalSize, 1)
	sizes <- api.TerminalSize{Height: 11, Width: 22}
	const script = `until [ "$(stty size)" = "11 22" ]; do sleep 0.02; done; read x; echo "got $x" >&2; exit 4`
	code, out, errOut, err = run(true, strings.NewReader("keys\n"), sizes, "main", "/bin/sh", "-c", script)
	if err != nil || code != 4 || !strings.Contains(out, "got keys\r\n") || errOut != "" {
		t.Errorf("with a terminal: %d %q %q %v", code, out, errOut, err)
	}

	if _, _, _, err = run(false, strings.NewReader(""), nil, "nope", "/bin/true"); err == nil || !strings.Contains(err.Error(), `"nope"`) {
		t.Errorf("no such task: %v", err)
	}
	if _, _, _, err = run(false, strings.NewReader(""), nil, "main", "/no/such/program"); err == nil || !strings.Contains(err.Error(), "command not found") {
		t.Errorf("no such command: %v", err)
	}
}

func TestAction(t *testing.T) {
	c, job := client(t), sleeper("action", 1)
	job.TaskGroups[0].Tasks[0].Actions = []*api.Action{{Name: "greet", Command: "/bin/echo", Args: []string{"hello"}}}
	alloc, _, err := c.Allocations().Info(register(t, c, job, 1)[0].ID, nil)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for want, call := range map[string][2]string{"0 hello\n <nil>": {*job.ID, "greet"},
		`no action "nope"`: {*job.ID, "nope"}, "another job": {"other", "greet"}} {
		var out bytes.Buffer
		code, err := c.Jobs().ActionExec(ctx, alloc, call[0], "main", false, []string{"/bin/false"}, call[1], strings.NewReader(""), &out, &out, nil, nil)
		if got := fmt.Sprintf("%d %s %v", code, &out, err); !strings.Contains(got, want) {
			t.Errorf("%v: %q, want %q", call, got, want)
		}
	}
}
