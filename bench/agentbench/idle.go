package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

const (
	// serveArg makes this program answer HTTP on servePort.
	serveArg  = "serve"
	servePort = "8080"
)

func serve() error {
	server := &http.Server{Addr: ":" + servePort, ReadHeaderTimeout: time.Minute}
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "awake") })
	return server.ListenAndServe()
}

// fromZero times the first request to an app that has gone idle, on a node whose container driver has stopped too.
func (m *measurer) fromZero(ctx context.Context) error {
	if err := m.prepareContainers(ctx); err != nil {
		return err
	}
	job := m.idler()
	if _, err := m.submit(ctx, job); err != nil {
		return err
	}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	var took []time.Duration
	for range m.size.wakeUps {
		if err := m.awaitIdle(ctx, job); err != nil {
			return err
		}
		began := time.Now()
		if err := get(ctx, client, job.ID); err != nil {
			return err
		}
		took = append(took, time.Since(began))
	}
	row("first answer from zero", median(took), "ms")
	return nil
}

// idler is a job of one container behind a route with the shortest idle time. The job's ID is the route's host.
func (m *measurer) idler() *model.Job {
	job := m.sleeper(1)
	group := job.TaskGroups[0]
	group.Update = nil
	task := group.Tasks[0]
	task.Config["entrypoint"] = []string{"/sleep", serveArg}
	task.Resources.MemoryMB = 64
	task.Resources.CPU = 500
	service := &model.Service{Name: job.ID, PortLabel: servePort, Routes: []*model.Route{{Hosts: []string{job.ID}, Idle: model.MinIdle}}}
	task.Services = []*model.Service{service}
	return job
}

// awaitIdle waits until the jobs are idle, and the agent has stopped its drivers.
func (m *measurer) awaitIdle(ctx context.Context, job *model.Job) error {
	ctx, cancel := context.WithTimeout(ctx, 2*driverPatience)
	defer cancel()
	for idle := false; !idle; {
		now, _, err := m.agent.api.Jobs().Get(ctx, job.ID, nil)
		if err != nil {
			return fmt.Errorf("job %s does not become idle: %w", job.ID, err)
		}
		idle = now.AllIdle()
		if !wake.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
	}
	const lasting = 3 // the agent, the network plugin and the proxy
	return m.awaitProcesses(ctx, lasting)
}

func get(ctx context.Context, client *http.Client, host string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://127.0.0.1/", nil)
	if err != nil {
		return err
	}
	request.Host = host
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", host, body)
	}
	return err
}
