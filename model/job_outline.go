package model

import "github.com/steppe-project/steppe/internal/seq"

// JobOutline is what a job claims in its namespace: all that another app's files must know of it, in a fraction of its size.
type JobOutline struct {
	ID   string
	Meta map[string]string `msg:",omitempty" json:",omitempty"`
	// Services is the result of Job.ServiceNames.
	Services []string `msg:",omitempty" json:",omitempty"`
	// Routes are the route blocks that are served unless they conflict, with only the fields that say which requests they take.
	Routes []*Route `msg:",omitempty" json:",omitempty"`
	// Volumes has the sources of the volumes that the first group creates, by their labels.
	Volumes map[string]string `msg:",omitempty" json:",omitempty"`
}

// Outline returns the job's outline.
func (j *Job) Outline() *JobOutline {
	o := &JobOutline{ID: j.ID, Meta: j.Meta, Services: j.ServiceNames()}
	for i, g := range j.TaskGroups {
		for label, v := range g.Volumes {
			if i == 0 && v.Create {
				seq.Put(&o.Volumes, label, v.Source)
			}
		}
		for _, s := range g.EachService {
			for _, r := range s.Routes {
				if r.Closed == "" && !j.Stop && j.ParentID == "" {
					o.Routes = append(o.Routes, &Route{Hosts: r.Hosts, Path: r.Path, Exact: r.Exact, MatchHeaders: r.MatchHeaders, Weight: r.Weight})
				}
			}
		}
	}
	return o
}

// Header returns a job with only the outline's ID and meta, for the functions that read no more.
func (o *JobOutline) Header() *Job { return &Job{ID: o.ID, Meta: o.Meta} }
