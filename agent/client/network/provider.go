package network

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// Process keeps the process of a network plugin running.
type Process interface {
	Run(ctx context.Context) error
	// Network waits for a running process; done closes when it has died.
	Network(ctx context.Context) (n plugins.Network, done <-chan struct{}, err error)
	// Failure returns the reason why no process is running, or nil if one is or none has been started yet.
	Failure() (changed <-chan struct{}, err error)
	Stop(ctx context.Context) error
}

const (
	// retryPause is the delay before the plugin's fingerprint stream is reopened.
	retryPause = time.Second
	// stopTimeout bounds the graceful end of the process.
	stopTimeout = 5 * time.Second
)

// Provider runs the node's network plugin and tracks its latest fingerprint.
type Provider struct {
	process Process
	log     *slog.Logger

	mu      sync.Mutex
	state   plugins.Fingerprint
	changed func()
	ready   chan struct{} // closed after the first report
	once    sync.Once
}

// NewProvider returns a Provider for the plugin process p. Run starts it.
func NewProvider(p Process, log *slog.Logger) *Provider {
	return &Provider{process: p, log: log, changed: func() {}, ready: make(chan struct{}), state: plugins.Fingerprint{Description: "starting"}}
}

// Changed registers f to be called after the plugin's health or attributes have changed. Call it before Run.
func (p *Provider) Changed(f func()) { p.changed = f }

// Ready closes when the plugin has reported once, or failed to start.
func (p *Provider) Ready() <-chan struct{} { return p.ready }

// Get waits for the plugin to be running. If it cannot start on this machine, the error includes its reason.
func (p *Provider) Get(ctx context.Context) (plugins.Network, error) {
	n, _, err := p.Running(ctx)
	return n, err
}

// Running is like Get, and also returns a channel that is closed when the plugin's process has ended.
func (p *Provider) Running(ctx context.Context) (n plugins.Network, done <-chan struct{}, err error) {
	if _, err := p.process.Failure(); err != nil {
		return nil, nil, plugins.Recoverable(fmt.Errorf("the network plugin does not run: %w", err))
	}
	if n, done, err = p.process.Network(ctx); err != nil {
		return nil, nil, plugins.Recoverable(err)
	}
	return n, done, nil
}

func (p *Provider) fingerprint() plugins.Fingerprint {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state
}

// Attributes returns the node attributes that describe its networking.
func (p *Provider) Attributes() map[string]string {
	state := p.fingerprint()
	switch state.Health {
	case plugins.Healthy:
	case plugins.Unhealthy:
		return map[string]string{model.AttrNetworkFailed: "1", model.AttrNetworkProblem: state.Description}
	default:
		return nil
	}
	attrs := map[string]string{model.AttrNetwork: "1"}
	for name, a := range state.Attributes {
		attrs[name] = a.Text()
	}
	_, note, _ := strings.Cut(state.Description, "; ") // the note follows the word "Healthy"
	if note = strings.Trim(note+"; "+attrs[plugins.AttrFirewall], "; "); note != "" {
		attrs[model.AttrNetworkNote] = note
	}
	delete(attrs, plugins.AttrFirewall)
	return attrs
}

// Try makes the plugin test its networking now, and returns the resulting fingerprint.
func (p *Provider) Try(ctx context.Context) (*plugins.Fingerprint, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	n, err := p.Get(ctx)
	if err != nil {
		return nil, err
	}
	reports, err := n.Fingerprint(ctx)
	if err != nil {
		return nil, err
	}
	f := <-reports
	if f == nil {
		return nil, errors.New("the network plugin exited during its self-test")
	}
	p.take(f)
	return f, nil
}

// Run keeps the plugin running until ctx ends. The plugin's process keeps running after Run returns.
func (p *Provider) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	wg.Go(func() { p.watchFailures(ctx) })
	wg.Go(func() { p.listen(ctx) })
	err := p.process.Run(ctx)
	wg.Wait()
	return err
}

// Stop ends the plugin's process after Run; the networks stay.
func (p *Provider) Stop(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	return p.process.Stop(ctx)
}

// watchFailures marks the plugin unhealthy whenever its process fails to run.
func (p *Provider) watchFailures(ctx context.Context) {
	for ctx.Err() == nil {
		changed, failure := p.process.Failure()
		if failure != nil {
			p.take(&plugins.Fingerprint{Health: plugins.Unhealthy, Description: failure.Error()})
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// listen reads the plugin's fingerprints, and resumes after each restart of its process.
func (p *Provider) listen(ctx context.Context) {
	for ctx.Err() == nil {
		if err := p.reports(ctx); err != nil && ctx.Err() == nil {
			p.log.Warn("the network plugin does not report", "error", err)
		}
		wake.Sleep(ctx, retryPause)
	}
}

func (p *Provider) reports(ctx context.Context) error {
	n, _, err := p.process.Network(ctx)
	if err != nil {
		return err
	}
	reports, err := n.Fingerprint(ctx)
	if err != nil {
		return err
	}
	for f := range reports {
		p.take(f)
	}
	return nil
}

func (p *Provider) take(f *plugins.Fingerprint) {
	p.mu.Lock()
	p.state = *f
	p.mu.Unlock()
	p.once.Do(func() { close(p.ready) })
	p.changed()
}
