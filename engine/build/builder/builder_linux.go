// Package builder is the process of a build. The container driver starts it as a task, with mounts and a network of its own.
// It reads the Dockerfile, copies files, and runs each RUN as the container that the task would have been.
// The lifecycle of a buildpacks builder runs as one such container.
//
// The agent's connection carries JSON: a Setup, and then each Call and its Answer. Two uploads carry a user's bytes: a
// builds.Input with the context's manifest, and then the files.
//
// Invariants:
//   - This process and its containers share the task's limits.
//   - Every key in the cache derives from the tenant.
//   - Secrets are only in memory. Only those among an app's variables go into the hash of a step, so that a change repeats it.
package builder

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/steppe-project/steppe/drivers/container"
	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/engine/build/cache"
	"github.com/steppe-project/steppe/engine/build/source"
	"github.com/steppe-project/steppe/model/builds"
)

// uploadPatience is how long an upload may take to begin, or be silent.
const uploadPatience = 2 * time.Minute

// build is the state of this process. The locks and mounts that it takes end with the process.
type build struct {
	container.Builder
	Setup
	input builds.Input
	name  image.Name

	uploads *net.UnixListener
	agent   *json.Encoder
	answers chan Answer

	cache   cache.Cache
	entries []*cache.Entry // referenced, because the garbage collector would close their locks
	// scratch is a directory on the cache's disk, and memory one on a tmpfs.
	scratch, memory string
	context         *source.Tree
	bases           map[string]stage
	stages          []stage
	downloaded      bool
}

// Main runs a build if the arguments ask for one, and reports whether they do.
func Main(args []string) bool {
	if len(args) != 3 || args[1] != container.BuilderArg {
		return false
	}
	b := &build{answers: make(chan Answer), bases: map[string]stage{}}
	if err := b.serve(args[2]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	return true
}

// serve returns only those errors that it could not tell the agent.
func (b *build) serve(file string) (err error) {
	if err := readJSON(file, &b.Builder); err != nil {
		return err
	}
	b.cache = cache.Cache(b.Cache)
	if b.uploads, err = listen(b.Private, UploadSocket); err != nil {
		return err
	}
	forAgent, err := listen(b.Private, AgentSocket)
	if err != nil {
		return err
	}
	if err := b.confine(); err != nil {
		return fmt.Errorf("the build cannot be given its limits: %w", err)
	}
	conn, err := accept(forAgent)
	if err := cmp.Or(err, forAgent.Close()); err != nil {
		return err
	}
	b.agent = json.NewEncoder(conn)
	from := json.NewDecoder(conn)
	if err := from.Decode(&b.Setup); err != nil {
		return err
	}
	connected, hangUp := context.WithCancelCause(context.Background())
	go func() {
		defer hangUp(errors.New("the node's agent has stopped during the build: start the build again"))
		for answer := (Answer{}); from.Decode(&answer) == nil; {
			b.answers <- answer
		}
	}()
	if err := b.agent.Encode(Call{Result: b.result(connected)}); err != nil {
		return cmp.Or(context.Cause(connected), err)
	}
	<-connected.Done()
	for _, e := range b.entries {
		e.Close()
	}
	return nil
}

func readJSON(file string, into any) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}

func (b *build) result(ctx context.Context) *Result {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go b.watchDisk(ctx, cancel)
	result, err := b.run(ctx)
	if err != nil {
		return &Result{Failure: string(b.newMask(nil).apply([]byte(err.Error())))}
	}
	return result
}

func (b *build) run(ctx context.Context) (_ *Result, err error) {
	context.AfterFunc(ctx, func() { b.uploads.Close() })
	if b.name, err = image.ParseName(b.Build.Name); err != nil {
		return nil, err
	}
	if err := b.fence(); err != nil {
		return nil, fmt.Errorf("the build cannot be kept from the cluster's services: %w", err)
	}
	if err := b.makeScratch(ctx); err != nil {
		return nil, b.explain(ctx, err)
	}
	if err := b.receive(ctx); err != nil {
		return nil, b.explain(ctx, err)
	}
	makeImage := b.buildDockerfile
	if b.input.Buildpacks != nil {
		makeImage = b.buildWithBuildpacks
	}
	result, err := makeImage(ctx)
	if err != nil || !b.Build.Push {
		return result, err
	}
	return result, b.explain(ctx, b.push(ctx, result))
}

func (b *build) buildDockerfile(ctx context.Context) (*Result, error) {
	plan, err := b.execute(ctx)
	if err != nil {
		return nil, err
	}
	if err := b.checkLayers(ctx); err != nil {
		return nil, err
	}
	result, err := b.export(ctx, plan)
	return result, b.explain(ctx, err)
}

func accept(l *net.UnixListener) (*net.UnixConn, error) {
	if err := l.SetDeadline(time.Now().Add(uploadPatience)); err != nil {
		return nil, err
	}
	conn, err := l.AcceptUnix()
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return nil, fmt.Errorf("nothing was uploaded within %v: start the build again with steppe build", uploadPatience)
	}
	return conn, err
}

// receive takes the input and the context.
func (b *build) receive(ctx context.Context) error {
	defer b.uploads.Close()
	err := b.upload(ctx, func(in io.Reader) (_ []byte, err error) {
		head := json.NewDecoder(io.LimitReader(in, builds.MaxInputBytes))
		if head.Decode(&b.input) != nil { // the error could quote a secret
			return nil, fmt.Errorf("the upload does not begin with the build's input, as JSON of at most %d MB", builds.MaxInputBytes>>20)
		}
		// The tag is left out, because it often changes with each build of the same directory.
		b.context, err = b.cache.Sources(b.cache.Limit()).Open(ctx, cache.Key(b.Tenant, b.name.Host, b.name.Repository))
		if err != nil {
			return nil, err
		}
		return b.context.Offer(io.MultiReader(head.Buffered(), in))
	})
	if err != nil {
		return err
	}
	return b.upload(ctx, func(in io.Reader) ([]byte, error) { return nil, b.context.Receive(in) })
}

func (b *build) upload(ctx context.Context, read func(io.Reader) (wanted []byte, err error)) error {
	conn, err := accept(b.uploads)
	if err != nil {
		return err
	}
	defer conn.Close()
	var answer Answer
	if answer.Wanted, err = read(bufio.NewReaderSize(impatient{ctx, conn}, 256<<10)); err != nil {
		answer.Error = b.explain(ctx, err).Error()
	}
	answer.Variables, answer.Buildpacks = len(b.input.Variables), b.input.Buildpacks != nil
	return errors.Join(err, json.NewEncoder(conn).Encode(answer))
}

// impatient reads an upload until it stalls or the build ends.
type impatient struct {
	ctx  context.Context
	conn net.Conn
}

// Read implements io.Reader.
func (i impatient) Read(p []byte) (int, error) {
	if err := context.Cause(i.ctx); err != nil {
		return 0, err
	}
	if err := i.conn.SetReadDeadline(time.Now().Add(uploadPatience)); err != nil {
		return 0, err
	}
	return i.conn.Read(p)
}
