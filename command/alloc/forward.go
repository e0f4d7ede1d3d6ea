package alloc

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
)

// Forward is "alloc port-forward".
var Forward = &base.Command{
	Name: "alloc port-forward", Synopsis: "Reach ports of an allocation from this machine", Args: "ALLOC [LOCAL:]PORT...", MinArgs: 2, MaxArgs: -1,
	Long: "Listens on this machine, and forwards each connection through the agent to a TCP port of an allocation. " +
		"PORT is a number inside the allocation's network, or a port's label; if the allocation uses its machine's network, " +
		"only the ports assigned to it can be reached. LOCAL is the port to listen on. It defaults to the same number, and 0 picks a free one. " +
		"ALLOC is the id of an allocation, or a job's name.\n\n" +
		"The command runs until you press Ctrl-C or the allocation ends.",
	Example: "steppe alloc port-forward web 8080:80\nsteppe alloc port-forward 8f3a http 15432:db\nsteppe alloc port-forward -bind 0.0.0.0 web 0:http",
	New:     func() base.Runner { return &forward{} },
}

type forward struct {
	bind, task string
	job        bool
}

func (f *forward) Flags(fs *flag.FlagSet) {
	fs.StringVar(&f.bind, "bind", "127.0.0.1",
		"The `address` of this machine to listen at. With any address other than 127.0.0.1, anyone who can reach this machine can reach the port.")
	fs.StringVar(&f.task, "task", "", "The `task`, where several have a network of their own.")
	fs.BoolVar(&f.job, "job", false, "The first argument is a job, not an allocation.")
}

// watchWait is the timeout of one blocking query on the allocation.
const watchWait = time.Minute

// listener is a local port that forwards to a port of the allocation.
type listener struct {
	net.Listener
	port string
}

func (f *forward) Run(ctx context.Context, o *base.IO, args []string) error {
	a, err := allocOf(ctx, o, args[0], "", f.job)
	if err != nil {
		return err
	}
	if f.task != "" {
		if _, err := taskOf(a, f.task); err != nil {
			return err
		}
	}
	if a.ClientTerminal() {
		return model.Errorf(model.CodeInvalid, "allocation %s has ended", base.ShortID(a.ID, false))
	}
	listeners, err := f.open(a, args[1:])
	defer func() {
		for _, d := range listeners {
			_ = d.Close()
		}
	}()
	if err != nil {
		return err
	}
	for _, d := range listeners {
		o.Print("%s -> %s", d.Addr(), base.Clean(d.port))
	}
	over, end := context.WithCancelCause(ctx)
	defer end(nil)
	t := &traffic{o: o, alloc: a.ID, task: f.task}
	var all sync.WaitGroup
	all.Go(func() { end(untilEnd(over, o, a.ID)) })
	for _, d := range listeners {
		defer context.AfterFunc(over, func() { _ = d.Close() })()
		all.Go(func() { end(t.accept(over, d)) })
	}
	all.Wait()
	if ctx.Err() != nil {
		return nil // Ctrl-C is the normal way to end
	}
	return context.Cause(over)
}

// open listens on all requested ports, or on none if one fails.
func (f *forward) open(a *model.Allocation, wanted []string) ([]listener, error) {
	var listeners []listener
	for _, w := range wanted {
		local, port, given := strings.Cut(w, ":")
		if !given {
			port, local = w, localPort(a, f.task, w)
		}
		number, err := strconv.ParseUint(cmp.Or(local, "0"), 10, 16)
		if err != nil || port == "" {
			return listeners, model.Errorf(model.CodeInvalid, "%q is not [LOCAL:]PORT, such as 8080:80 or 8080:http", w)
		}
		l, err := net.Listen("tcp", net.JoinHostPort(f.bind, strconv.FormatUint(number, 10)))
		if err != nil {
			return listeners, model.Errorf(model.CodeInvalid, "%w (another port of this machine: LOCAL:%s, 0 for any)", err, port)
		}
		listeners = append(listeners, listener{l, port})
	}
	return listeners, nil
}

// localPort returns the default local port for a remote one: the same number or, for a label, its number inside
// the allocation.
func localPort(a *model.Allocation, task, port string) string {
	if a.AllocatedResources == nil {
		return port
	}
	ports := a.AllocatedResources.Shared.Ports
	i := slices.IndexFunc(ports, func(p model.PortMapping) bool { return p.Label == port && (task == "" || p.For(task)) })
	if i < 0 {
		return port
	}
	return strconv.Itoa(cmp.Or(max(ports[i].To, 0), ports[i].Value))
}

// untilEnd waits for the allocation to end, and returns an error that says so. It returns nil if ctx ends first.
func untilEnd(ctx context.Context, o *base.IO, id string) error {
	changes := base.Watch(o, api.Query{Wait: watchWait}, func(ctx context.Context, q *api.Query) (*model.Allocation, api.Meta, error) {
		return o.Client.Allocations().Get(ctx, id, q)
	})
	a, err := changes.Until(ctx, (*model.Allocation).ClientTerminal)
	switch {
	case ctx.Err() != nil:
		return nil
	case err != nil:
		return err
	}
	return model.Errorf(model.CodeUnavailable, "allocation %s has ended: it is %s",
		base.ShortID(id, false), base.Clean(standing.OfAlloc(standing.Stub(a)).String()))
}

// traffic forwards connections to one allocation.
type traffic struct {
	o           *base.IO
	alloc, task string
	mu          sync.Mutex
	said        string
}

// accept forwards a listener's connections until it is closed, and then waits for them to finish.
func (t *traffic) accept(ctx context.Context, d listener) error {
	var all sync.WaitGroup
	defer all.Wait()
	for {
		conn, err := d.Accept()
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return err
		}
		all.Go(func() {
			defer conn.Close() // close only after printing the error: the local client may then kill this process
			if err := t.carry(ctx, conn.(*net.TCPConn), d.port); err != nil && ctx.Err() == nil {
				t.say(err.Error())
			}
		})
	}
}

// say prints an error, unless it repeats the previous one, because browsers retry many times.
func (t *traffic) say(text string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if text != t.said {
		t.said = text
		t.o.Say("%s", base.Clean(text))
	}
}

// carry forwards a local connection to the allocation's port. Each direction closes independently, and a reset on
// one side resets the other.
func (t *traffic) carry(ctx context.Context, here *net.TCPConn, port string) error {
	there, err := t.o.Client.Allocations().Connect(ctx, t.alloc, t.task, port)
	if err != nil {
		_ = here.SetLinger(0) // send a reset, since the port could not be reached
		return err
	}
	defer there.Close()
	defer context.AfterFunc(ctx, func() {
		_ = here.Close()
		_ = there.Close()
	})()
	sent := make(chan error, 1)
	go func() {
		_, err := io.Copy(there, here)
		if err == nil {
			err = there.CloseWrite()
		}
		if err != nil {
			_ = there.Close()
		}
		sent <- err
	}()
	_, err = io.Copy(here, there)
	if err == nil {
		err = here.CloseWrite()
	}
	if err != nil {
		_ = here.SetLinger(0)
		_ = here.Close()
	}
	if <-sent == nil && err == nil {
		_ = there.Finish() // nobody is left to hear of an error
	}
	return nil
}
