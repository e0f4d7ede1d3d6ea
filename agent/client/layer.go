package client

import (
	"context"
	"errors"
	"sync"
)

// layer is a group of goroutines that are stopped together.
type layer struct {
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	mu     sync.Mutex
	err    error
}

func newLayer(parent context.Context) *layer {
	ctx, cancel := context.WithCancel(parent)
	return &layer{ctx: ctx, cancel: cancel}
}

// run starts f in the layer, and calls failed if it returns an error.
func (l *layer) run(f func(context.Context) error, failed func()) {
	l.wg.Go(func() {
		if err := f(l.ctx); err != nil {
			l.mu.Lock()
			l.err = errors.Join(l.err, err)
			l.mu.Unlock()
			failed()
		}
	})
}

// end stops the layer's goroutines and returns their errors.
func (l *layer) end() error {
	l.cancel()
	l.wg.Wait()
	return l.err
}
