package rpc

import (
	"context"
	"errors"
	"io"
	"testing"
)

// endsWhenWatched ends a pipe's handler at the moment at which a caller begins to wait.
type endsWhenWatched struct {
	context.Context
	end func()
}

func (c endsWhenWatched) Done() <-chan struct{} {
	c.end()
	return c.Context.Done()
}

// A caller that got the context's error would never ask Recv why the handler has ended.
func TestSendToAHandlerThatEndsMeanwhile(t *testing.T) {
	for range 50 { // a select chooses at random
		ctx, cancel := context.WithCancel(t.Context())
		p := &pipe{cancel: cancel, up: make(chan Message), upDone: make(chan struct{}), done: make(chan struct{})}
		p.ctx = endsWhenWatched{ctx, func() {
			close(p.done)
			cancel()
		}}
		if err := (pipeCallerEnd{p}).Send(nil); !errors.Is(err, io.EOF) {
			t.Fatalf("Send returns %v, want io.EOF", err)
		}
	}
}
