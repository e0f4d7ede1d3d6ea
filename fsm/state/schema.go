package state

import (
	"cmp"
	"math"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/fsm/state/tree"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/trash"
)

// This file declares the tables. See the function declare for the behaviour that every declared table gets.

// index defines one ordering of a table's rows. The other fields are optional. The field mark is the Mark function
// of tree.Order. The field has selects the rows of a partial index. The field group returns the part of the
// ordering that precedes the table's key, which lets a restore sort without comparing rows.
type index[T any] struct {
	order func(a, b *T) int
	mark  func(row *T) uint32
	has   func(row *T) bool
	group func(row *T) tree.Group
}

func (ix *index[T]) by() tree.Order[T] { return tree.Order[T]{Compare: ix.order, Mark: ix.mark} }

// byID returns an index on a random hexadecimal ID.
func byID[T any](id func(*T) string) index[T] {
	return index[T]{order: func(a, b *T) int { return strings.Compare(id(a), id(b)) }, mark: func(row *T) uint32 { return tree.Hex(id(row)) }}
}

// allocsOf indexes allocations by the id of their node, evaluation or deployment.
func allocsOf(what func(*model.Allocation) string, has func(*model.Allocation) bool) index[model.Allocation] {
	return index[model.Allocation]{
		order: func(a, b *model.Allocation) int { return comparePair(what(a), a.ID, what(b), b.ID) },
		mark:  func(a *model.Allocation) uint32 { return tree.Hex(what(a)) },
		has:   has,
		group: func(a *model.Allocation) tree.Group { return tree.Group{A: what(a)} },
	}
}

// The hooks that update per-job counts read the tables, so setting them in the table declarations would cause an initialization cycle.
func init() {
	jobSchema.after = (*Txn).tallyJob
	evalSchema.after = (*Txn).tallyEval
	allocSchema.after = (*Txn).tallyAlloc
}

// Positions of the indexes in their table. The primary one is 0 everywhere.
const (
	byKey            = 0
	jobsByParent     = 1
	jobsByToken      = 2
	jobsByNodePort   = 3
	jobsStopped      = 4
	jobsWithFailover = 5
	jobsOfPostgres   = 6
	nodesByPool      = 1
	evalsByCreate    = 1
	evalsByJob       = 2
	evalsByStatus    = 3
	evalsBlocked     = 4
	deploysCreate    = 1
	deploysByJob     = 2
	allocsByCreate   = 1
	allocsByJob      = 2
	allocsByNode     = 3
	allocsByEval     = 4
	allocsByDeploy   = 5
	requestsByAge    = 1
)

// comparePair compares by two strings, such as the namespace and id of a job.
func comparePair(a1, a2, b1, b2 string) int {
	if c := strings.Compare(a1, b1); c != 0 {
		return c
	}
	return strings.Compare(a2, b2)
}

// compareCreated is the order of lists: oldest first, ids break ties.
func compareCreated(indexA uint64, idA string, indexB uint64, idB string) int {
	if c := cmp.Compare(indexA, indexB); c != 0 {
		return c
	}
	return strings.Compare(idA, idB)
}

// comparePrefix is 0 for strings that start with prefix.
func comparePrefix(s, prefix string) int {
	if strings.HasPrefix(s, prefix) {
		return 0
	}
	return strings.Compare(s, prefix)
}

func versionKey(namespace, id string, version uint64) string {
	return namespace + "/" + id + "/" + strconv.FormatUint(version, 10)
}

// TableNamespaces holds the namespaces.
const TableNamespaces Table = "namespaces"

var namespaceSchema = declare(keyed(TableNamespaces, 10, func(n *tenancy.Namespace) string { return n.Name }).called(trash.Namespace))

// TableNodePools holds the node pools.
const TableNodePools Table = "node_pools"

var poolSchema = declare(keyed(TableNodePools, 11, func(p *model.NodePool) string { return p.Name }).called("node pool"))

// setting describes a part of TableConfig that has a single, permanent row.
func setting[T any](section byte, key string) schema[T] {
	sc := keyed(TableConfig, section, func(*T) string { return key })
	sc.part, sc.permanent = key, true
	return sc
}

// TableConfig holds rows of five types, each with a schema of its own.
const TableConfig Table = "config"

var (
	schedulerSchema = declare(setting[model.SchedulerConfiguration](12, KeyScheduler).called("settings"))
	autopilotSchema = declare(setting[model.AutopilotConfiguration](13, KeyAutopilot))
	clusterSchema   = declare(setting[model.ClusterMetadata](14, KeyCluster))
	signingSchema   = declare(schema[model.SigningKey]{
		name: TableConfig, section: 15, part: "signing_keys",
		key:     func(k *model.SigningKey) string { return KeySigningKey + k.KeyID },
		indexes: []index[model.SigningKey]{{order: func(a, b *model.SigningKey) int { return strings.Compare(a.KeyID, b.KeyID) }}},
	})
	featureSchema = declare(setting[feature.Active](26, KeyFeature))
)

// TableNodes holds the nodes.
const TableNodes Table = "nodes"

var nodeSchema = declare(schema[model.Node]{
	name: TableNodes, section: 16, noun: "node",
	key: func(n *model.Node) string { return n.ID },
	indexes: []index[model.Node]{
		byID(func(n *model.Node) string { return n.ID }),
		{order: func(a, b *model.Node) int {
			return cmp.Or(strings.Compare(a.NodePool, b.NodePool), strings.Compare(a.ID, b.ID))
		}},
	},
})

// TableJobs holds the current version of each job.
const TableJobs Table = "jobs"

var jobSchema = declare(schema[model.Job]{
	name: TableJobs, section: 17, noun: trash.Job,
	key: func(j *model.Job) string { return JobKey(j.Namespace, j.ID) },
	indexes: []index[model.Job]{
		{order: func(a, b *model.Job) int { return comparePair(a.Namespace, a.ID, b.Namespace, b.ID) }},
		{
			order: func(a, b *model.Job) int {
				return cmp.Or(comparePair(a.Namespace, a.ParentID, b.Namespace, b.ParentID), strings.Compare(a.ID, b.ID))
			},
			has: func(j *model.Job) bool { return j.ParentID != "" },
		},
		{
			order: func(a, b *model.Job) int {
				return cmp.Or(comparePair(a.Namespace, a.ParentID, b.Namespace, b.ParentID),
					comparePair(a.DispatchIdempotencyToken, a.ID, b.DispatchIdempotencyToken, b.ID))
			},
			has: func(j *model.Job) bool { return j.ParentID != "" && j.DispatchIdempotencyToken != "" },
		},
		{order: func(a, b *model.Job) int { return comparePair(a.Namespace, a.ID, b.Namespace, b.ID) }, has: hasNodePort},
		{
			order: func(a, b *model.Job) int { return comparePair(a.Namespace, a.ID, b.Namespace, b.ID) },
			has:   func(j *model.Job) bool { return j.Stop && !j.IsChild() },
		},
		{order: func(a, b *model.Job) int { return comparePair(a.Namespace, a.ID, b.Namespace, b.ID) }, has: hasFailover},
		{order: func(a, b *model.Job) int { return comparePair(a.Namespace, a.ID, b.Namespace, b.ID) }, has: apps.IsPostgres},
	},
})

// TableJobVersions holds the kept versions of jobs.
const TableJobVersions Table = "job_versions"

var versionSchema = declare(schema[model.Job]{
	name: TableJobVersions, section: 18, secondary: true, after: countStored[model.Job],
	key: func(j *model.Job) string { return versionKey(j.Namespace, j.ID, j.Version) },
	indexes: []index[model.Job]{{order: func(a, b *model.Job) int {
		return cmp.Or(comparePair(a.Namespace, a.ID, b.Namespace, b.ID), cmp.Compare(a.Version, b.Version))
	}}},
})

// TableSubmissions holds the source text of job versions.
const TableSubmissions Table = "job_submissions"

var submissionSchema = declare(schema[Submission]{
	name: TableSubmissions, section: 19, after: countStored[Submission],
	key: func(s *Submission) string { return versionKey(s.Namespace, s.JobID, s.Version) },
	indexes: []index[Submission]{{order: func(a, b *Submission) int {
		return cmp.Or(comparePair(a.Namespace, a.JobID, b.Namespace, b.JobID), cmp.Compare(a.Version, b.Version))
	}}},
})

// TableJobSummary holds the allocation counts of each job.
const TableJobSummary Table = "job_summary"

var summarySchema = declare(namespaced(TableJobSummary, 20, func(s *model.JobSummary) (string, string) { return s.Namespace, s.JobID }))

// TableEvals holds the evaluations.
const TableEvals Table = "evals"

var evalSchema = declare(schema[model.Evaluation]{
	name: TableEvals, section: 21,
	key: func(e *model.Evaluation) string { return e.ID },
	indexes: []index[model.Evaluation]{
		byID(func(e *model.Evaluation) string { return e.ID }),
		{order: compareEvalCreated},
		{order: func(a, b *model.Evaluation) int {
			return cmp.Or(comparePair(a.Namespace, a.JobID, b.Namespace, b.JobID), compareEvalCreated(a, b))
		}},
		{order: func(a, b *model.Evaluation) int {
			return cmp.Or(strings.Compare(a.Status, b.Status), compareEvalCreated(a, b))
		}},
		{
			order: func(a, b *model.Evaluation) int {
				return cmp.Or(comparePair(a.Namespace, a.JobID, b.Namespace, b.JobID), strings.Compare(a.ID, b.ID))
			},
			has: func(e *model.Evaluation) bool { return e.Status == model.EvalBlocked },
		},
	},
})

func compareEvalCreated(a, b *model.Evaluation) int {
	return compareCreated(a.CreateIndex, a.ID, b.CreateIndex, b.ID)
}

// TableDeployments holds the deployments.
const TableDeployments Table = "deployments"

var deploySchema = declare(schema[model.Deployment]{
	name: TableDeployments, section: 22,
	key: func(d *model.Deployment) string { return d.ID },
	indexes: []index[model.Deployment]{
		{order: func(a, b *model.Deployment) int { return strings.Compare(a.ID, b.ID) }},
		{order: compareDeployCreated},
		{order: func(a, b *model.Deployment) int {
			return cmp.Or(comparePair(a.Namespace, a.JobID, b.Namespace, b.JobID), compareDeployCreated(a, b))
		}},
	},
})

func compareDeployCreated(a, b *model.Deployment) int {
	return compareCreated(a.CreateIndex, a.ID, b.CreateIndex, b.ID)
}

// TableAllocs holds the allocations.
const TableAllocs Table = "allocs"

var allocSchema = declare(schema[model.Allocation]{
	name: TableAllocs, section: 23,
	key: func(a *model.Allocation) string { return a.ID },
	indexes: []index[model.Allocation]{
		byID(func(a *model.Allocation) string { return a.ID }),
		{
			order: func(a, b *model.Allocation) int { return compareCreated(a.CreateIndex, a.ID, b.CreateIndex, b.ID) },
			mark:  func(a *model.Allocation) uint32 { return uint32(min(a.CreateIndex, math.MaxUint32)) },
			group: func(a *model.Allocation) tree.Group { return tree.Group{Number: a.CreateIndex} },
		},
		{
			order: func(a, b *model.Allocation) int {
				if c := comparePair(a.Namespace, a.JobID, b.Namespace, b.JobID); c != 0 {
					return c
				}
				return strings.Compare(a.ID, b.ID)
			},
			group: func(a *model.Allocation) tree.Group { return tree.Group{A: a.Namespace, B: a.JobID} },
		},
		allocsOf(func(a *model.Allocation) string { return a.NodeID }, nil),
		allocsOf(func(a *model.Allocation) string { return a.EvalID }, nil),
		allocsOf(func(a *model.Allocation) string { return a.DeploymentID }, func(a *model.Allocation) bool { return a.DeploymentID != "" }),
	},
})

// TableScaling holds the scaling events of each job.
const TableScaling Table = "scaling_events"

var scalingSchema = declare(namespaced(TableScaling, 25, func(s *ScalingEvents) (string, string) { return s.Namespace, s.JobID }))

// TableLaunches holds the launches of periodic jobs.
const TableLaunches Table = "launches"

var launchSchema = declare(namespaced(TableLaunches, 27, func(l *Launches) (string, string) { return l.Namespace, l.JobID }))

// TableQuotas holds the quotas.
const TableQuotas Table = "quotas"

var quotaSchema = declare(keyed(TableQuotas, 29, func(q *tenancy.Quota) string { return q.Name }).called("quota"))

// TableRequests holds the outcomes of commands with a request id.
const TableRequests Table = "requests"

var requestSchema = declare(keyed(TableRequests, 24, func(r *Request) string { return r.ID },
	index[Request]{order: func(a, b *Request) int { return compareCreated(a.Index, a.ID, b.Index, b.ID) }},
))
