package server

import (
	"cmp"
	"time"

	"github.com/steppe-project/steppe/agent/server/control"
	"github.com/steppe-project/steppe/agent/server/observe/history"
	"github.com/steppe-project/steppe/agent/server/observe/usage"
	"github.com/steppe-project/steppe/agent/server/schedule/autoscaler"
	"github.com/steppe-project/steppe/agent/server/security/access"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

// maxSchedulers bounds the number of workers. More workers than cores only cause more conflicts between plans.
const maxSchedulers = 256

// Config is what an operator sets.
type Config struct {
	// ID is the server's id, Addr its rpc address as others reach it.
	ID   string
	Addr string
	// Region is the name of the cluster's region.
	Region string
	// AuthoritativeRegion is the region to copy from at first; it may be empty.
	AuthoritativeRegion string
	// Schedulers is how many evaluations are processed concurrently; 0 means one per core.
	Schedulers int
	// LeaseTTL is how long a node's lease lasts; 0 means liveness.DefaultTTL.
	LeaseTTL time.Duration
	// Understands is the newest feature level that this binary supports; 0 means feature.Newest.
	Understands feature.Level
	// Initial are the settings that a cluster starts with, when nobody has set any.
	Initial control.DefaultSettings
	// ServiceRange is the configured range of virtual service addresses. If empty, the cluster keeps its range, or
	// gets the default.
	ServiceRange string
	// Issuer is the issuer claim of the tasks' identity tokens; it may be empty.
	Issuer string
	// KeyDir is the directory of the key that encrypts variables. If empty, the key is kept in memory only.
	KeyDir string
	// ACL holds the settings of access control.
	ACL access.Config
	// GC holds the ages for garbage collection; zero fields mean the defaults.
	GC control.GCConfig
	// History limits how many versions of a job are kept; zero fields mean the defaults.
	History control.HistoryConfig
	// Past limits the history of the cluster's state and events.
	Past history.Limits
	// Prometheus answers the queries of scaling blocks; it may be empty.
	Prometheus autoscaler.PrometheusConfig
	// Usage says where and for how long the history of resource usage is kept. Without a directory, a day is kept in memory.
	Usage usage.Limits
	// DNSCommand is the program for zones of the provider "command"; it may be empty.
	DNSCommand string
}

// Validate returns an error if a required field is missing or a value is out of range.
func (c Config) Validate() error {
	switch {
	case c.ID == "" || c.Addr == "" || c.Region == "":
		return model.Errorf(model.CodeInvalid, "server: id, address and region are required")
	case c.Schedulers < 0 || c.Schedulers > maxSchedulers:
		return model.Errorf(model.CodeInvalid, "server: num_schedulers is %d; it must be 0 to %d", c.Schedulers, maxSchedulers)
	case c.LeaseTTL < 0:
		return model.Errorf(model.CodeInvalid, "server: the lease of nodes must not be negative")
	}
	for name, age := range map[string]time.Duration{
		"gc interval": c.GC.Interval, "eval_gc_threshold": c.GC.Eval, "batch_eval_gc_threshold": c.GC.BatchEval,
		"job_gc_threshold": c.GC.Job, "node_gc_threshold": c.GC.Node, "deployment_gc_threshold": c.GC.Deployment, "trash_gc_threshold": c.GC.Trash,
	} {
		if age < 0 {
			return model.Errorf(model.CodeInvalid, "server: %s must not be negative", name)
		}
	}
	return nil
}

// withDefaults fills in the garbage collection ages that are not set.
func withDefaults(c control.GCConfig) control.GCConfig {
	d := control.DefaultGC()
	return control.GCConfig{
		Interval: cmp.Or(c.Interval, d.Interval), Eval: cmp.Or(c.Eval, d.Eval), BatchEval: cmp.Or(c.BatchEval, d.BatchEval),
		Job: cmp.Or(c.Job, d.Job), Node: cmp.Or(c.Node, d.Node), Deployment: cmp.Or(c.Deployment, d.Deployment), Trash: cmp.Or(c.Trash, d.Trash),
	}
}
