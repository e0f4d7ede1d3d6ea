package apps

import (
	"fmt"
	"strconv"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// MetaImageApp marks the job of an app block that only has an image. No other file describes it.
const MetaImageApp = "steppe.image-app"

// ImageJob returns the job of such an app before its settings. It is like that of steppe run. Without a port, other jobs reach it
// at any.
func ImageJob(namespace, app, image string, port int, command []string) *model.Job {
	job := model.NewJob(model.JobTypeService)
	job.Namespace, job.ID, job.Meta = namespace, app, map[string]string{MetaImageApp: "true"}

	g := model.NewTaskGroup(job)
	g.Name, g.Update.MinHealthyTime, g.Update.Order = app, 2*time.Second, model.OrderAuto

	t := model.NewTask(g)
	t.Name, t.Driver, t.Config, t.ImageCheck = app, "docker", map[string]any{"image": ConfigText(image)}, &model.ImageCheck{}
	if len(command) > 0 {
		t.Config["command"] = ConfigText(command[0])
	}
	if len(command) > 1 {
		t.Config["args"] = seq.Map(command[1:], func(word string) any { return ConfigText(word) })
	}
	t.Services = []*model.Service{{Name: app, Tags: []string{"all-ports"}}}
	if port != 0 {
		t.Services = []*model.Service{{Name: app, PortLabel: strconv.Itoa(port)}}
	}
	g.Tasks, job.TaskGroups = []*model.Task{t}, []*model.TaskGroup{g}
	return job
}

// ImageCommand returns the command that ImageJob was given.
func ImageCommand(t *model.Task) []string {
	if t.Config["command"] == nil {
		return nil
	}
	args, _ := t.Config["args"].([]any)
	return seq.Map(append([]any{t.Config["command"]}, args...), func(word any) string { return plainText(fmt.Sprint(word)) })
}
