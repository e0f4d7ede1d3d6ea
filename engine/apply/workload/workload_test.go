package workload

import (
	"fmt"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/api/convert/kubernetes"
	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// cluster has one workload.
type cluster struct {
	State
	t *testing.T
}

func (c *cluster) Items(_, _ string) map[string]string { return nil }
func (c *cluster) Pruned(_, _ string) bool             { return false }

func (c *cluster) Records(string) ([]*model.Variable, error) {
	if c.Row == nil {
		return nil, nil
	}
	return []*model.Variable{c.Row.Record()}, nil
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) parse(file string) *model.Job {
	c.t.Helper()
	f, err := jobspec.Parse("web.hcl", []byte(file), jobspec.Options{})
	c.must(err)
	return f.Job
}

func manifest(kind, inSpec string) string {
	version, inPod := "apps/v1", ""
	if kind == "Job" {
		version, inPod = "batch/v1", `"restartPolicy":"Never",`
	}
	return fmt.Sprintf(`{"apiVersion":%q,"kind":%q,"metadata":{"name":"web"},"spec":{%s"template":{"metadata":{"labels":{"app":"web"}},"spec":{%s`+
		`"volumes":[{"name":"v","persistentVolumeClaim":{"claimName":"data"}}],"containers":[{"name":"c","image":"i:1",`+
		`"volumeMounts":[{"name":"v","mountPath":"/v"},{"name":"v","mountPath":"/w","subPath":"w"}],`+
		`"securityContext":{"runAsNonRoot":true},"resources":{"limits":{"cpu":"1500m"}}}]}}}}`, version, kind, inSpec, inPod)
}

// apply returns the job file and the row that steppe apply writes.
func (c *cluster) apply(text string, late bool) (string, *kube.Object) {
	c.t.Helper()
	r, err := kubernetes.Apply([]convert.Source{{Name: "f", Data: []byte(text)}}, convert.Options{Namespace: "default", InCluster: late}, c)
	c.must(err)
	d, err := Decide(new(r.Workloads[r.Jobs[0]]), c.State, &Edit{Whole: true})
	c.must(err)
	row, err := kube.FromRecord(r.Records[0])
	c.must(err)
	return string(d.File), row
}

// edit returns the job file that a write through the Kubernetes API leads to, or "".
func (c *cluster) edit(kind, text string, edit *Edit) (string, error) {
	c.t.Helper()
	e := &kubernetes.Edit{Records: []*model.Variable{c.Row.Record()}, Kind: kind, Name: "web", Manifest: []byte(text), SamePods: edit != nil}
	e.Items = func(string) map[string]string { return nil }
	out, err := e.Convert(convert.Options{Namespace: "default", InCluster: true})
	c.must(err)
	if len(out.Refusals) > 0 {
		c.t.Fatal(out.Refusals)
	}
	d, err := Decide(&out.Workloads[0], c.State, edit)
	return string(d.File), err
}

var settings = regexp.MustCompile(`(?m)^ +(run_as_non_root += true|cpu_limit += 1.5)\n`)

// older returns a cluster in which an older release has converted a workload, without runAsNonRoot and its CPU limit.
func older(t *testing.T, kind string, late bool) *cluster {
	c := &cluster{t: t}
	file, row := c.apply(manifest(kind, ""), late)
	delete(row.Memo, "cpu_limits")
	delete(row.Memo, "links")
	c.Row, c.Source = row, settings.ReplaceAllString(file, "")
	c.Job = c.parse(c.Source)
	return c
}

func TestOlderWorkloadGetsItsSettingsAndKeepsItsVolumes(t *testing.T) {
	for _, kind := range []string{"Deployment", "StatefulSet"} {
		for _, late := range []bool{false, true} {
			c := older(t, kind, late)
			got, _ := c.apply(manifest(kind, ""), true)
			if want, _ := (&cluster{t: t}).apply(manifest(kind, ""), true); got != want || len(settings.FindAllString(got, -1)) != 2 {
				t.Errorf("got\n%s\nwant a new workload's job, with both settings:\n%s", got, want)
			}
			was, now := c.Job.TaskGroups[0], c.parse(got).TaskGroups[0]
			if len(was.Volumes) == 0 || !reflect.DeepEqual(was.Volumes, now.Volumes) ||
				!reflect.DeepEqual(was.Tasks[0].VolumeMounts, now.Tasks[0].VolumeMounts) {
				t.Errorf("the volumes of\n%s\nare not those of\n%s", got, c.Source)
			}
		}
	}
}

func TestOlderJobDoesNotRunAgain(t *testing.T) {
	for _, late := range []bool{false, true} {
		c := older(t, "Job", late)
		if got, _ := c.apply(manifest("Job", ""), true); got != c.Source {
			t.Errorf("got\n%s\nwant\n%s", got, c.Source)
		}
	}
}

func TestControllersAddNoSettingsToAnOlderWorkload(t *testing.T) {
	const service = `{"apiVersion":"v1","kind":"Service","metadata":{"name":"web"},"spec":{"selector":{"app":"web"},"ports":[{"port":81}]}}`
	for name, step := range map[string]struct {
		kind, text string
		edit       *Edit
		written    bool
		settings   int
	}{
		"metadata": {"Deployment", manifest("Deployment", `"revisionHistoryLimit":3,`), &Edit{SamePods: true}, false, 0},
		"scaling":  {"Deployment", manifest("Deployment", `"replicas":3,`), &Edit{SamePods: true, Rescales: true}, true, 0},
		"service":  {"Service", service, nil, true, 0},
		"update":   {"Deployment", manifest("Deployment", `"minReadySeconds":30,`), &Edit{SamePods: true}, true, 2},
	} {
		got, err := older(t, "Deployment", false).edit(step.kind, step.text, step.edit)
		if err != nil || (got != "") != step.written || len(settings.FindAllString(got, -1)) != step.settings || strings.Contains(got, model.PodChecks) {
			t.Errorf("%s: got %v and\n%s", name, err, got)
		}
	}

	c := older(t, "Deployment", false)
	c.Source = strings.Replace(c.Source, "i:1", "i:2", 1)
	if _, err := c.edit("Service", service, nil); model.CodeOf(err) != model.CodeConflict {
		t.Errorf("for a job that was changed by other means, got %v, want a conflict", err)
	}
}
