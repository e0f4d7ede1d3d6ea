//go:build linux

package upgrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/admin"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

const (
	// answerPatience covers an election, and the time that nodes take to find another server.
	answerPatience = 15 * time.Second
	// atOnce bounds the machines that are asked, sent a file or restarted together.
	atOnce = 8
)

// machine is an agent with its last status.
type machine struct {
	admin.Machine
	msg.UpkeepStatus
	// Away is set if it did not answer. Trouble then says why.
	Away bool
}

// fleet holds the machines of the region: followers, then the leader, then clients.
type fleet struct {
	choice
	o        *base.IO
	socket   *api.Client
	machines []*machine
	// patience is how long a machine may be silent once the work has begun.
	patience time.Duration
}

// list connects to root's socket, and lists the machines.
func (f *fleet) list(ctx context.Context, o *base.IO) (err error) {
	f.o, f.dataDir = o, cmp.Or(f.dataDir, base.DataDir())
	if f.socket, err = admin.Client(f.dataDir); err != nil {
		return err
	}
	err = base.Retry(ctx, answerPatience, func() error {
		conn, err := admin.Dial(ctx, f.dataDir)
		if err != nil {
			code := model.CodeDenied
			if _, closed := os.ReadDir(f.dataDir); closed == nil && !errors.Is(err, os.ErrPermission) { // the agent may be restarting
				code = model.CodeUnavailable
			}
			return model.Errorf(code, "this needs root on a server whose agent runs, and no token replaces that: the socket in %s: %v", f.dataDir, err)
		}
		defer conn.Close()
		_, err = f.socket.Get(ctx, admin.MachinesPath, nil, &f.machines)
		return err
	})
	if err != nil {
		return err
	}
	slices.SortFunc(f.machines, func(a, b *machine) int {
		return cmp.Or(bit(b.Server)-bit(a.Server), bit(a.Leader)-bit(b.Leader), strings.Compare(a.Name, b.Name))
	})
	return f.checkNames(f.skip)
}

// survey lists the machines, and asks each for its status. An agent first reads its whole binary for that, which takes a while on a slow machine.
func (f *fleet) survey(ctx context.Context, o *base.IO, patience time.Duration) error {
	if err := f.list(ctx, o); err != nil {
		return err
	}
	return each(f.chosen(nil), func(m *machine) error {
		_ = f.await(ctx, m, patience, healthy) // the status says what is wrong
		return ctx.Err()
	})
}

func (m *machine) is(name string) bool {
	return name == m.Name || len(name) >= 8 && strings.HasPrefix(m.ID, name)
}

// checkNames demands that each name stands for one machine. A machine that has replaced a lost one may have its name.
func (f *fleet) checkNames(names []string) error {
	for _, name := range names {
		found := seq.Select(f.machines, func(m *machine) bool { return m.is(name) })
		if len(found) == 0 {
			return fmt.Errorf("there is no machine %q, only %s", name, namesOf(f.machines))
		}
		if len(found) > 1 {
			ids := seq.Map(found, func(m *machine) string { return fmt.Sprintf("%.8s", m.ID) })
			return fmt.Errorf("%d machines are named %q: give one of their IDs instead (%s), which steppe node list tells apart",
				len(found), name, strings.Join(ids, ", "))
		}
	}
	return nil
}

// chosen returns the machines that are not skipped, and that match if match is given.
func (f *fleet) chosen(match func(*machine) bool) []*machine {
	return seq.Select(f.machines, func(m *machine) bool { return !slices.ContainsFunc(f.skip, m.is) && (match == nil || match(m)) })
}

func (f *fleet) refresh(ctx context.Context, m *machine) {
	ctx, cancel := context.WithTimeout(ctx, answerPatience)
	defer cancel()
	var s msg.UpkeepStatus
	_, err := f.socket.Put(ctx, admin.MachinePath, nil, &msg.UpkeepRequest{AgentID: m.ID}, &s)
	m.Away = false
	switch {
	case err == nil:
		m.UpkeepStatus = s
	case model.CodeOf(err) == model.CodeDenied:
		m.UpkeepStatus = msg.UpkeepStatus{Refusal: err.Error()}
	default:
		m.Away, m.Trouble = true, "it does not answer: "+err.Error()
	}
}

func healthy(m *machine) bool { return m.Trouble == "" }

func away(m *machine) bool { return m.Away }

// await asks a machine for its status until it answers with one that is done.
func (f *fleet) await(ctx context.Context, m *machine, patience time.Duration, done func(*machine) bool) error {
	return base.Retry(ctx, patience, func() error {
		f.refresh(ctx, m)
		if m.Away || !done(m) {
			return model.Errorf(model.CodeUnavailable, "not ready after %s: %s", patience, cmp.Or(m.Trouble, "it has not restarted"))
		}
		return nil
	})
}

func (f *fleet) order(ctx context.Context, m *machine, r msg.UpkeepRequest) error {
	r.AgentID = m.ID
	return base.Retry(ctx, f.patience, func() error {
		_, err := f.socket.Put(ctx, admin.MachinePath, nil, &r, nil)
		return err
	})
}

// spare waits until the other servers can do without m. One or two servers never can, so there it is enough that all are healthy.
func (f *fleet) spare(ctx context.Context, m *machine, patience time.Duration) error {
	if !m.Voter {
		return nil
	}
	others := seq.Select(f.machines, func(o *machine) bool { return o.Voter && o != m })
	return base.Retry(ctx, patience, func() error {
		ill := seq.Select(others, func(o *machine) bool {
			f.refresh(ctx, o)
			return !healthy(o)
		})
		if len(ill) > 0 && 2*(len(others)-len(ill)) <= len(others)+1 {
			return model.Errorf(model.CodeUnavailable, "the servers would have no majority during its restart: first repair or remove %s (%s)",
				namesOf(ill), ill[0].Trouble)
		}
		return nil
	})
}

// each calls do for several machines at a time, and returns all errors with their machines' names.
func each(list []*machine, do func(*machine) error) error {
	errs := make([]error, len(list))
	var group errgroup.Group
	group.SetLimit(atOnce)
	for i, m := range list {
		group.Go(func() error {
			errs[i] = m.blame(do(m))
			return nil
		})
	}
	_ = group.Wait() // the errors are in errs
	return errors.Join(errs...)
}

// blame puts the machine's name before an error. A node's words are cleaned, as they go to root's terminal.
func (m *machine) blame(err error) error {
	if err == nil || errors.Is(err, context.Canceled) {
		return err
	}
	return errors.New(strings.Join(seq.Map(strings.Split(m.Name+": "+err.Error(), "\n"), base.Clean), "\n"))
}

func namesOf(list []*machine) string {
	return base.Clean(strings.Join(seq.Map(list, func(m *machine) string { return m.Name }), " "))
}

func bit(b bool) int {
	if b {
		return 1
	}
	return 0
}
