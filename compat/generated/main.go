// Generated uses the agent at the address in its argument through a client that oapi-codegen has made, and fails if that goes wrong.
package main

//go:generate go tool oapi-codegen -config generator.yaml ../../website/docs/openapi.json

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"slices"

	_ "github.com/oapi-codegen/runtime" // the generated file needs it, and is not committed
)

func main() {
	client, err := NewClientWithResponses(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	for _, step := range []func(context.Context, *ClientWithResponses) error{register, page, miss} {
		if err := step(context.Background(), client); err != nil {
			log.Fatal(err)
		}
	}
}

var jobs = []string{"a", "b", "c"}

func register(ctx context.Context, client *ClientWithResponses) error {
	task := Task{Name: new("t"), Driver: new("raw_exec"), Config: &map[string]any{"command": "/bin/true"}}
	group := TaskGroup{Name: new("g"), Count: new(int64(0)), Tasks: &[]Task{task}}
	for _, id := range jobs {
		out, err := client.PutJobsWithResponse(ctx, nil, RegisterRequest{Job: &Job{ID: &id, TaskGroups: &[]TaskGroup{group}}})
		if err != nil {
			return err
		}
		if out.JSON200 == nil || out.JSON200.JobModifyIndex == 0 {
			return fmt.Errorf("registering %s: %s", id, out.Body)
		}
	}
	return nil
}

func page(ctx context.Context, client *ClientWithResponses) error {
	var seen []string
	params := &GetStandingJobsParams{PerPage: new(2)}
	for params.NextToken == nil || *params.NextToken != "" {
		out, err := client.GetStandingJobsWithResponse(ctx, params)
		if err != nil {
			return err
		}
		if out.JSON200 == nil {
			return fmt.Errorf("listing: %s", out.Body)
		}
		for _, row := range *out.JSON200 {
			if row.Type == JobRowTypeService {
				seen = append(seen, row.ID)
			}
		}
		params.NextToken = new(out.HTTPResponse.Header.Get("X-Nomad-NextToken"))
	}
	if !slices.Equal(seen, jobs) {
		return fmt.Errorf("the pages have %v, want %v", seen, jobs)
	}
	return nil
}

func miss(ctx context.Context, client *ClientWithResponses) error {
	out, err := client.GetAppsWithResponse(ctx, &GetAppsParams{Namespace: new("nope")})
	if err == nil && out.StatusCode() != http.StatusNotFound {
		return fmt.Errorf("an unknown namespace gives %s", out.Status())
	}
	return err
}
