package api_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
)

// The client finds the agent as the command line does, by STEPPE_ADDR and STEPPE_TOKEN.
func Example() {
	client, err := api.New(api.FromEnv())
	if err != nil {
		log.Fatal(err)
	}
	jobs, _, err := client.Jobs().List(context.Background(), nil)
	if err != nil {
		log.Fatal(err)
	}
	for _, job := range jobs {
		fmt.Println(job.ID, job.Status)
	}
}

// Register returns once the job is stored. The scheduler then places its instances.
func ExampleJobs_Register() {
	const file = `
job "web" {
  task "nginx" {
    driver = "docker"
    config { image = "nginx:stable" }
  }
}`
	ctx := context.Background()
	client, err := api.New(api.FromEnv())
	if err != nil {
		log.Fatal(err)
	}
	job, err := client.Jobs().ParseHCL(ctx, file, "", true)
	if err != nil {
		log.Fatal(err)
	}
	registered, err := client.Jobs().Register(ctx, job, nil)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("evaluation", registered.EvalID)
}

// A query with the index of the last answer waits for a change, so a loop follows a job without polling.
func ExampleQuery_blocking() {
	client, err := api.New(api.FromEnv())
	if err != nil {
		log.Fatal(err)
	}
	query := &api.Query{Wait: time.Minute}
	for {
		job, meta, err := client.Jobs().Get(context.Background(), "web", query)
		if model.CodeOf(err) == model.CodeNotFound {
			return
		}
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("version", job.Version, "is", job.Status)
		query.Index = meta.Index
	}
}
