package model

import (
	"cmp"
	"net/netip"
	"strings"
	"time"
)

// TaskHook is what a node does right after a task's start, or before it sends the kill signal. It runs a command in the task,
// sends an HTTP request from the task's network, or sleeps.
type TaskHook struct {
	Command string
	Args    []string

	Port     string
	Path     string
	Protocol string
	Host     string // an IP address; "" means the task itself
	Header   map[string][]string

	Sleep time.Duration
}

// Check returns a check that does what the hook does, unless that sleeps.
func (h *TaskHook) Check(timeout time.Duration) *ServiceCheck {
	c := &ServiceCheck{
		Type: "http", Command: h.Command, Args: h.Args, Interval: timeout, Timeout: timeout,
		PortLabel: h.Port, Path: cmp.Or(h.Path, "/"), Protocol: h.Protocol, Header: h.Header, TLSSkipVerify: true,
	}
	if h.Command != "" {
		c.Type = "script"
	}
	return c
}

// Warms reports whether the task has to pass a hook or a check after each start, before it counts as started.
func (t *Task) Warms() bool { return t.PostStart != nil || t.StartupCheck != nil }

// PIDTarget returns the task of the group whose process namespace this container joins, or "".
func (t *Task) PIDTarget() string {
	mode, _ := t.Config["pid_mode"].(string)
	if name, joins := strings.CutPrefix(mode, "task:"); joins {
		return name
	}
	return ""
}

// MetaTerminationMessage is a key of a task's meta. With the value "logs", the last output of a task that fails stands in for
// an empty termination message.
const MetaTerminationMessage = "steppe.termination_message"

// DetailTerminationMessage is the key of the termination message in the details of an EventTerminated.
const DetailTerminationMessage = "termination_message"

func (v *validator) hooks(p Path, g *TaskGroup, t *Task, labels map[string]bool) {
	v.hook(p.Attr("post_start"), g, t, t.PostStart, labels)
	v.hook(p.Attr("pre_stop"), g, t, t.PreStop, labels)
	v.taskOf(p.Attr("config"), t.PIDTarget(), g, nil)
	c := t.StartupCheck
	if c == nil {
		return
	}
	v.check(p.Attr("startup_check"), g, t, &Service{}, c, labels)
	if c.CheckRestart != nil || c.InitialStatus != "" || c.OnUpdate != "" {
		v.add(p.Attr("startup_check"), "the task restarts after failures_before_critical", "check_restart, initial_status and on_update do not apply here")
	}
}

func (v *validator) hook(p Path, g *TaskGroup, t *Task, h *TaskHook, labels map[string]bool) {
	if h == nil {
		return
	}
	runs, asks := h.Command != "" || len(h.Args) > 0, h.Port+h.Path+h.Protocol+h.Host != "" || len(h.Header) > 0
	switch {
	case runs && asks, (runs || asks) == (h.Sleep != 0):
		v.add(p, "", "a hook has one of: a command, a port with a path, or sleep")
	case h.Sleep != 0:
		v.notNegative(p.Attr("sleep"), h.Sleep)
	default:
		v.check(p, g, t, &Service{}, h.Check(minCheck), labels)
	}
	if _, err := netip.ParseAddr(h.Host); h.Host != "" && err != nil {
		v.add(p.Attr("host"), "to ask another host by name, use a command", "%q is not an IP address", shorten(h.Host))
	}
}

func (r *RestartPolicy) backsOff() bool { return r != nil && r.MaxDelay != 0 }
