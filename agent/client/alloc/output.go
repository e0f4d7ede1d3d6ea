package alloc

import (
	"context"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/client/driverset"
	"github.com/steppe-project/steppe/agent/client/fs"
	"github.com/steppe-project/steppe/agent/client/logpump"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// prepareForPlugin sets up what third-party drivers expect from the agent: pipes for the task's output, and
// control groups with known names.
func (p *startPlan) prepareForPlugin(d *driverset.Driver, c *plugins.TaskConfig) (*logpump.Pump, error) {
	if d.Caps.RotatesLogs {
		return nil, nil
	}
	if p.r.deps.Place != nil {
		if err := p.r.deps.Place(p.r.id, p.task.Name, c.Resources.Linux.CpusetCPUs != ""); err != nil {
			return nil, err
		}
	}
	if c.Logs == nil {
		return nil, nil
	}
	logs := c.Logs
	c.Logs = nil
	pump, err := logpump.Start(logpump.Config{
		Dir: logs.Dir, Private: p.r.dir.PrivatePath(p.task.Name), Task: p.task.Name, MaxFiles: logs.MaxFiles, MaxBytes: logs.MaxBytes, Logger: p.r.log,
	})
	if err != nil {
		return nil, err
	}
	c.StdoutPath, c.StderrPath = pump.Stdout, pump.Stderr
	return pump, nil
}

// resumeOutput reconnects to the log pump of a running task after the agent has restarted.
func (r *Runner) resumeOutput(t *taskRun, h *plugins.TaskHandle) *logpump.Pump {
	if h.Config.StdoutPath != logpump.Path(r.dir.LogPath(), t.task.Name, "stdout") {
		return nil
	}
	settings := t.task.LogConfig
	if settings == nil {
		settings = model.NewLogConfig()
	}
	pump, err := logpump.Start(logpump.Config{
		Dir: r.dir.LogPath(), Private: r.dir.PrivatePath(t.task.Name), Task: t.task.Name, Logger: r.log,
		MaxFiles: max(settings.MaxFiles, 1), MaxBytes: int64(max(settings.MaxFileSizeMB, 1)) << 20,
	})
	if err != nil {
		r.log.Error("the output of a task is not kept", "task", t.task.Name, "error", err)
	}
	return pump
}

// stopLogPump disconnects from an instance's log pump. If over is set, the task has ended and the pump is stopped
// too.
func (in *instance) stopLogPump(over bool) {
	switch {
	case in.pump == nil:
	case over:
		in.pump.Stop()
	default:
		in.pump.Leave()
	}
}

// Limits of the tail of standard error that is put into a task's exit event.
const (
	tailLines     = 5
	tailLineBytes = 160
	tailReadBytes = 16 << 10
)

// terminationMessage returns what a task has left in its termination_log or, if it asks for that, its last output.
func (f *follower) terminationMessage(ctx context.Context, exit *plugins.ExitResult) string {
	const outputBytes = 2048
	text := f.r.mask(tasks.TerminationMessage(f.r.dir.TaskPath(f.name)))
	if text == "" && exit.ExitCode != 0 && f.spec.Meta[model.MetaTerminationMessage] == "logs" {
		text = f.r.outputTail(ctx, f.name, "", f.began)
		text = text[max(0, len(text)-outputBytes):]
	}
	return strings.ToValidUTF8(text, "?")
}

// outputTail returns the end of what a task has written since the given time, to one stream or, for "", to both.
func (r *Runner) outputTail(ctx context.Context, task, stream string, since time.Time) string {
	root, err := r.dir.Open()
	if err != nil {
		return ""
	}
	defer root.Close()
	req := &msg.OutputRequest{Task: task, Type: stream, Bytes: tailReadBytes}
	if !since.IsZero() {
		req.Since = since.UnixNano()
	}
	var text strings.Builder
	_ = fs.Output(ctx, root, req, nil, func(f *msg.OutputFrame) error { // on an error, report the exit with what could be read
		for _, c := range f.Chunks {
			text.Write(c.Data)
		}
		return nil
	})
	return r.mask(text.String())
}

// colorCodes matches terminal escape sequences, which some programs write even into pipes.
var colorCodes = lazy.Regexp(`\x1b\[[0-9;?]*[A-Za-z]`)

var stackFrame = lazy.Regexp(`^at .*(:\d+\)?|\))( \{)?$`)

// lastLines returns the last non-empty lines of a text, each shortened. Of a stack trace, it keeps the first frame.
func lastLines(text string) string {
	var lines []string
	for line := range strings.FieldsFuncSeq(colorCodes().ReplaceAllString(text, ""), func(r rune) bool { return r == '\n' || r == '\r' }) {
		if line = strings.Join(strings.Fields(line), " "); len(line) > tailLineBytes {
			line = line[:tailLineBytes/2] + "..." + line[len(line)-tailLineBytes/2:]
		}
		// Node and Java print the stack after the error, which it would push out.
		isFurtherFrame := len(lines) > 0 && stackFrame().MatchString(line) && stackFrame().MatchString(lines[len(lines)-1])
		if line != "" && !isFurtherFrame {
			lines = append(lines, strings.ToValidUTF8(line, "?"))
		}
	}
	return strings.Join(lines[max(0, len(lines)-tailLines):], "\n")
}
