package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/model"
)

const (
	firstAnswerMS = 500
	heldRequests  = 100
	// serveArg makes this program answer HTTP on servePort.
	serveArg  = "serve"
	servePort = "8080"
)

func serve() error {
	server := &http.Server{Addr: ":" + servePort, ReadHeaderTimeout: time.Minute}
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "awake") })
	return server.ListenAndServe()
}

// fromZero measures how long requests wait for a group that was scaled to zero. Each round waits until the container driver has
// stopped too, and then wakes three groups in turn: a plain one, one with a health check, and one that gets many requests.
func (m *measurer) fromZero(ctx context.Context) error {
	if ok, err := m.prepareContainers(ctx); !ok {
		return err
	}
	jobs := []*model.Job{m.idler(false), m.idler(true), m.idler(false)}
	for _, job := range jobs {
		if _, err := m.submit(ctx, job); err != nil {
			return err
		}
	}
	var first, checked, crowd []time.Duration
	for range m.size.wakeUps {
		if err := m.awaitIdle(ctx, jobs); err != nil {
			return err
		}
		for i, took := range []*[]time.Duration{&first, &checked, &crowd} {
			requests := 1
			if took == &crowd {
				requests = heldRequests
			}
			d, err := visit(ctx, jobs[i].ID, requests)
			if err != nil {
				return err
			}
			*took = append(*took, d)
		}
	}
	row(fmt.Sprintf("first answer from zero, p50 of %d", len(first)), median(first), firstAnswerMS, "ms")
	row("the slowest first answer", float64(slices.Max(first))/millisecondsPerFloat, firstAnswerMS, "ms")
	row("with a check, on a node that runs containers", median(checked), firstAnswerMS, "ms")
	fmt.Printf("| %d waiting requests all served | %.4g ms | | |\n", heldRequests, median(crowd))
	return nil
}

// idler is a job of one container behind a route with the shortest idle time. The job's ID is the route's host.
func (m *measurer) idler(check bool) *model.Job {
	job := m.sleeper(container, 1)
	group := job.TaskGroups[0]
	group.Update = nil
	task := group.Tasks[0]
	task.Config["entrypoint"] = []string{"/sleep", serveArg}
	task.Resources.MemoryMB = 64
	task.Resources.CPU = 500
	service := &model.Service{Name: job.ID, PortLabel: servePort, Routes: []*model.Route{{Hosts: []string{job.ID}, Idle: model.MinIdle}}}
	if check {
		service.Checks = []*model.ServiceCheck{{Type: "http", Path: "/", Interval: 10 * time.Second, Timeout: 2 * time.Second}}
	}
	task.Services = []*model.Service{service}
	return job
}

// awaitIdle waits until the jobs are idle, and the agent has stopped its drivers.
func (m *measurer) awaitIdle(ctx context.Context, jobs []*model.Job) error {
	ctx, cancel := context.WithTimeout(ctx, 2*driverPatience)
	defer cancel()
	for _, job := range jobs {
		for idle := false; !idle; {
			now, _, err := m.agent.api.Jobs().Get(ctx, job.ID, nil)
			if err != nil {
				return fmt.Errorf("job %s does not become idle: %w", job.ID, err)
			}
			idle = now.AllIdle()
			if err := sleep(ctx, time.Second); err != nil {
				return err
			}
		}
	}
	const lasting = 3 // the agent, the network plugin and the proxy
	return m.awaitProcesses(ctx, lasting)
}

// visit sends concurrent requests to the ingress, and returns the time until the last has been served.
func visit(ctx context.Context, host string, requests int) (time.Duration, error) {
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	errs := make([]error, requests)
	began := time.Now()
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() { errs[i] = get(ctx, client, host) })
	}
	wg.Wait()
	return time.Since(began), errors.Join(errs...)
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
