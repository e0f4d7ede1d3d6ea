package top

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	tea "charm.land/bubbletea/v2"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/alloc"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/explain"
	"github.com/steppe-project/steppe/command/job"
	"github.com/steppe-project/steppe/command/node"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/standing"
)

// firstLogLines is how many past lines of each task's log are shown at first.
const firstLogLines = "200"

// An action is what a key does to the selected row.
type action struct {
	key, name string
	// needs has the capabilities, one of which the token must have. It is empty if reading the row is enough.
	needs []acl.Capability
	// obstacle says why the action makes no sense for a row of a list, or is "".
	obstacle func(kind, *row) string
	do       func(*screen, *row) tea.Cmd
}

// notCurrent is the prefix of notices that are cleared once the list is live again.
const notCurrent = "The list is not current, so "

func noWork(k kind, r *row) string {
	switch {
	case k == nodes:
		return "This key is for jobs and instances, and " + r.name() + " is a node."
	case r.launches:
		return r.name() + " only launches other jobs. Enter lists them."
	}
	return ""
}

func noShell(k kind, r *row) string {
	if k != instances || !r.running {
		return "A shell needs a running instance: select one."
	}
	return ""
}

func noRestart(k kind, r *row) string {
	if why := noWork(k, r); why != "" || r.running {
		return why
	}
	why := fmt.Sprintf("Nothing of %s runs now, so there is nothing to restart.", r.name())
	if k == jobs && slices.Contains([]string{standing.Stopped, standing.Complete, standing.Failed}, r.standing.Word) {
		why += " steppe job start runs it again."
	}
	return why
}

func noScale(k kind, r *row) string { return cmp.Or(noWork(k, r), r.fixed) }

// whyFixed explains why a job cannot be scaled, or returns "".
func whyFixed(jobType, parent string) string {
	switch {
	case jobType == model.JobTypeSystem || jobType == model.JobTypeSysbatch:
		return "A " + jobType + " job runs once on every node, so it cannot be scaled."
	case parent != "":
		return "A launch of a periodic or parameterized job cannot be scaled."
	}
	return ""
}

var actions = []action{
	{"l", "logs", []acl.Capability{acl.ReadLogs, acl.ReadFS}, noWork, (*screen).logs},
	{"s", "shell", []acl.Capability{acl.AllocExec}, noShell, (*screen).shell},
	{"r", "restart", []acl.Capability{acl.AllocLifecycle}, noRestart, (*screen).restart},
	{"c", "scale", []acl.Capability{acl.ScaleJob, acl.SubmitJob}, noScale, (*screen).scale},
	{"e", "explain", nil, noWork, (*screen).explain},
	{"d", "details", nil, func(kind, *row) string { return "" }, (*screen).details},
}

// refusal returns the reason why an action is not available now, or "" if it is available.
func (s *screen) refusal(a action) string {
	r := s.current()
	switch {
	case s.problem != nil:
		return notCurrent + a.name + " has to wait."
	case r == nil:
		return "No row is selected."
	case a.needs != nil && s.scope.kind != nodes && !s.allowed(r.namespace, a.needs...):
		return fmt.Sprintf("Your token lacks the capability %s in namespace %s.", a.needs[0], r.namespace)
	}
	return a.obstacle(s.scope.kind, r)
}

func (s *screen) act(key string) tea.Cmd {
	i := slices.IndexFunc(actions, func(a action) bool { return a.key == key })
	if i < 0 {
		return nil
	}
	s.notice = s.refusal(actions[i])
	if s.notice != "" {
		return nil
	}
	return actions[i].do(s, s.current())
}

func (s *screen) logs(r *row) tea.Cmd {
	cmd := s.runInPane(r, alloc.Logs, "-f", "-n", firstLogLines, "-job="+strconv.FormatBool(s.scope.kind == jobs), "--", r.id)
	s.pane.follow, s.pane.logsOf = true, r
	if s.data.table != nil {
		s.pane.peers = s.data.table.namesakes(r)
	}
	return cmd
}

func (s *screen) explain(r *row) tea.Cmd { return s.runInPane(r, explain.Explain, "--", r.id) }

func (s *screen) details(r *row) tea.Cmd {
	status := map[kind]*base.Command{jobs: job.Status, instances: alloc.Status, nodes: node.Status}
	return s.runInPane(r, status[s.scope.kind], "--", r.id)
}

// confirm asks before a command that writes.
func (s *screen) confirm(question string, r *row, c *base.Command, args ...string) {
	s.prompt = &prompt{label: question, confirm: true, done: func(string) tea.Cmd {
		if s.problem != nil {
			s.notice = notCurrent + "nothing was changed."
			return nil
		}
		cmd := s.runInPane(r, c, args...)
		s.pane.follow = true
		s.pane.interrupts = c == job.Restart // closing the pane cancels the operation
		return cmd
	}}
}

func (s *screen) restart(r *row) tea.Cmd {
	if s.scope.kind == jobs {
		s.confirm(fmt.Sprintf("Restart all instances of %s, one at a time?", r.name()), r, job.Restart, "--", r.id)
	} else {
		s.confirm(fmt.Sprintf("Restart %s (%s)?", r.name(), base.ShortID(r.id, false)), r, alloc.Restart, "--", r.id)
	}
	return nil
}

// load fetches the data that a prompt needs, and then shows the prompt.
func load[T any](s *screen, read func(context.Context, *api.Client) (T, api.Meta, error), then func(T) tea.Cmd) tea.Cmd {
	presses, client := s.presses, s.feed.client()
	return func() tea.Msg {
		ctx, cancel := context.WithTimeout(s.ctx, patience)
		defer cancel()
		value, _, err := read(ctx, client)
		return step(func() tea.Cmd {
			if s.presses != presses {
				return nil
			}
			if err != nil {
				s.notice = err.Error()
				return nil
			}
			return then(value)
		})
	}
}

// choose asks for one of several names, unless there is only one.
func (s *screen) choose(label string, names []string, then func(string) tea.Cmd) tea.Cmd {
	switch len(names) {
	case 0:
		s.notice = "There is no " + strings.ToLower(label) + " to choose."
	case 1:
		return then(names[0])
	default:
		s.prompt = &prompt{label: label + ":", choices: names, text: names[0], done: then}
	}
	return nil
}

func (s *screen) scale(r *row) tea.Cmd {
	read := func(ctx context.Context, c *api.Client) (*model.Job, api.Meta, error) {
		return c.Jobs().Get(ctx, r.job, &api.Query{Namespace: r.namespace})
	}
	return load(s, read, func(j *model.Job) tea.Cmd {
		// Check again here, because an instance's row does not always include its job's type.
		s.notice = whyFixed(j.Type, j.ParentID)
		if s.notice != "" {
			return nil
		}
		var names []string
		for _, g := range j.TaskGroups {
			if r.group == "" || r.group == g.Name {
				names = append(names, g.Name)
			}
		}
		return s.choose("Group", names, func(name string) tea.Cmd {
			s.askCount(r, j, j.Group(name))
			return nil
		})
	})
}

func (s *screen) askCount(r *row, j *model.Job, g *model.TaskGroup) {
	name := qualified(cmp.Or(s.scope.namespace, s.feed.client().Config().Namespace), j.Namespace, j.ID+"."+g.Name)
	s.prompt = &prompt{label: fmt.Sprintf("Count of %s (now %d):", name, g.Count), done: func(text string) tea.Cmd {
		n, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil || n < 0 {
			s.notice = fmt.Sprintf("%q is not a count: type a number, 0 or more.", text)
			return nil
		}
		// The index makes the write fail if the job has changed since the prompt was shown.
		s.confirm(fmt.Sprintf("Scale %s from %d to %d?", name, g.Count, n), r, scaleCommand,
			"-check-index", strconv.FormatUint(j.JobModifyIndex, 10), "--", j.ID, g.Name, strconv.Itoa(n))
		return nil
	}}
}

// scaleCommand wraps job scale to reword its -check-index conflict error, because the user never typed that option.
var scaleCommand = &base.Command{Name: job.Scale.Name, New: func() base.Runner { return checkedScale{job.Scale.New()} }}

type checkedScale struct{ base.Runner }

func (c checkedScale) Run(ctx context.Context, o *base.IO, args []string) error {
	err := c.Runner.Run(ctx, o, args)
	if errtext.JobChanged.In(err) { // match the text, because other conflicts have the same error code
		return model.Errorf(model.CodeConflict, "the job has changed meanwhile, and was not scaled: try again")
	}
	return err
}

func (s *screen) shell(r *row) tea.Cmd {
	read := func(ctx context.Context, c *api.Client) (*model.Allocation, api.Meta, error) {
		return c.Allocations().Get(ctx, r.id, &api.Query{Namespace: r.namespace})
	}
	return load(s, read, func(a *model.Allocation) tea.Cmd {
		tasks := slices.DeleteFunc(seq.SortedKeys(a.TaskStates), func(name string) bool { return a.TaskStates[name].State != model.TaskRunning })
		return s.choose("Running task", tasks, func(task string) tea.Cmd { return s.runShell(r, task) })
	})
}

// runShell hands the terminal to steppe exec, run as a separate process. Its read of the terminal cannot be cancelled, so in
// this process it would swallow the first key pressed after the shell exits.
func (s *screen) runShell(r *row, task string) tea.Cmd {
	self, err := os.Executable()
	if err != nil {
		s.notice = err.Error()
		return nil
	}
	var messages bytes.Buffer
	cmd := shellCommand(self, s.feed.client().Config(), r, task)
	cmd.Stderr = &messages
	greeting := fmt.Sprintf("Shell in task %s of %s. Type exit to go back to top.", clean(task), r.name())
	return tea.Exec(session{cmd, greeting}, func(err error) tea.Msg {
		return step(func() tea.Cmd {
			if err != nil {
				s.notice = "Shell: " + cmp.Or(strings.Join(strings.Fields(messages.String()), " "), err.Error())
			}
			return nil
		})
	})
}

// A session is a child process that takes over the terminal after a greeting is printed. Its standard error is kept separate.
type session struct {
	cmd      *exec.Cmd
	greeting string
}

func (s session) SetStdin(r io.Reader)  { s.cmd.Stdin = r }
func (s session) SetStdout(w io.Writer) { s.cmd.Stdout = w }
func (s session) SetStderr(io.Writer)   {}

func (s session) Run() error {
	fmt.Fprintf(s.cmd.Stdout, "\n%s\n", s.greeting)
	return s.cmd.Run()
}

// shellCommand passes the token in the environment, because other users can read a command line.
func shellCommand(self string, cfg api.Config, r *row, task string) *exec.Cmd {
	cmd := exec.Command(self, "alloc", "exec", "-address="+cfg.Address, "-region="+cfg.Region, "-namespace="+r.namespace,
		"-ca-cert="+cfg.TLS.CACert, "-ca-path="+cfg.TLS.CAPath, "-client-cert="+cfg.TLS.ClientCert, "-client-key="+cfg.TLS.ClientKey,
		"-tls-server-name="+cfg.TLS.ServerName, "-tls-skip-verify="+strconv.FormatBool(cfg.TLS.SkipVerify),
		"-context="+base.NoContext, "-task="+task, r.id, "/bin/sh")
	cmd.Env = append(os.Environ(), "STEPPE_TOKEN="+cfg.Token)
	return cmd
}
