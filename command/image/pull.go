package image

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
)

// Pull is "image pull".
var Pull = &base.Command{
	Name: "image pull", Synopsis: "Have nodes pull an image before a job needs it", Args: "REF", MinArgs: 1, MaxArgs: 1,
	Long:    "Each node pulls from the registry itself, using the mirrors and credentials in its configuration.",
	Example: "steppe image pull redis:7\nsteppe image pull -node worker-3 ghcr.io/acme/web:1.4",
	New:     func() base.Runner { return &pull{} },
}

type pull struct{ target }

const (
	// pulledAtOnce limits how many nodes pull from the registry at once.
	pulledAtOnce = 8
	// drawEvery bounds how often progress is drawn.
	drawEvery = 100 * time.Millisecond
)

func (p *pull) Run(ctx context.Context, o *base.IO, args []string) error {
	nodes, err := p.nodes(ctx, o)
	if err != nil {
		return err
	}
	if called(loaded(ctx, o), args[0]) != nil {
		o.Say("Note: jobs get the image that was loaded as %s, until you run: steppe image delete %[1]s", base.Clean(args[0]))
	}
	b := newBoard(o, nodes)
	return each(ctx, nodes, pulledAtOnce, func(n *node) error {
		image, err := o.Client.Images().Pull(ctx, n.id, args[0], func(done, total int64) { b.progress(n, done, total) })
		if err != nil {
			b.end(n, "failed", base.Red)
			return err
		}
		b.end(n, summary(image), base.Green)
		return nil
	})
}

func summary(i *api.Image) string {
	return fmt.Sprintf("%s, %s, %s", known(i.Names, "no name"), base.Bytes(i.Size), i.Digest[:min(len(i.Digest), shortDigest)])
}

// board shows each node's progress, redrawn in place on a terminal, or else as one line per node when it finishes.
type board struct {
	o      *base.IO
	mu     sync.Mutex
	screen *base.Screen // nil if stderr is not a terminal
	lines  []base.Line
	of     map[*node]int
	drawn  time.Time
}

func newBoard(o *base.IO, nodes []*node) *board {
	b := &board{o: o, of: map[*node]int{}}
	for i, n := range nodes {
		b.of[n] = i
		b.lines = append(b.lines, base.Line{Text: base.Clean(n.name) + ": ", Tail: "waiting"})
	}
	if o.Live {
		b.screen = o.Screen()
		b.screen.Draw(b.lines)
	}
	return b
}

func (b *board) progress(n *node, done, total int64) {
	text := base.Bytes(done)
	if total > 0 {
		text = fmt.Sprintf("%s of %s", base.Bytes(done), base.Bytes(total))
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lines[b.of[n]].Tail = text
	if b.screen != nil && time.Since(b.drawn) >= drawEvery {
		b.drawn = time.Now()
		b.screen.Draw(b.lines)
	}
}

func (b *board) end(n *node, text, color string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	line := &b.lines[b.of[n]]
	line.Tail, line.Color = base.Clean(text), color
	if b.screen == nil {
		b.o.Say("%s%s", line.Text, line.Tail)
		return
	}
	b.screen.Draw(b.lines)
}
