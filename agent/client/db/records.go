package db

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/client/check"
	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// Buckets. Keys: meta by name, allocs by id, tasks by "<alloc id>/<task>",
// drivers by name.
var (
	bucketMeta    = []byte("meta")
	bucketAllocs  = []byte("allocs")
	bucketTasks   = []byte("tasks")
	bucketDrivers = []byte("drivers")
)

// TaskRecord is the persisted state of one task.
type TaskRecord struct {
	// ID is the driver's id of the task. It is written before the task starts, so an ID without a Handle means
	// that a start was in progress.
	ID     string
	Status task.Status
	Events []*model.TaskEvent
	// Handle lets the driver reattach to the running task. It is nil before the task has started.
	Handle *plugins.TaskHandle `json:",omitempty"`
	// Launched is written before the driver is told to start a task that runs at most once.
	Launched bool `json:",omitempty"`
	// Network is the network that the driver has made for the task, if any.
	Network *plugins.NetworkOverride `json:",omitempty"`
	// ImageHealth is the HEALTHCHECK of the image that the task has last started with, if any.
	ImageHealth *plugins.ImageHealth `json:",omitempty"`
	// Change is a variable change that the task has applied but not yet been healthy with. Rejected is true if its
	// change script failed.
	Change   *model.TemplateChange `json:",omitempty"`
	Rejected bool                  `json:",omitempty"`
	// Services holds the services of the whole allocation. It is set only in the record of its first task.
	Services []ServiceRecord `json:",omitempty"`
}

// ServiceRecord is a service instance as it was last reported.
type ServiceRecord struct {
	Service  *model.AllocService
	Owner    string                 // the task that serves it; "" for the main tasks
	WasReady bool                   // it has been ready, so it may have received connections
	Checks   map[string]check.State // by id
	// Leaving is set once the service is deregistered, while its task waits for in-flight requests to finish.
	Leaving bool `json:",omitempty"`
}

// LeaseRecord stores when the last confirmed lease renewal was sent, both as time since boot (After, valid for the
// boot id Boot) and as wall-clock time (At). TTL is the lease duration that the servers granted.
type LeaseRecord struct {
	Boot  string
	After time.Duration
	At    time.Time
	TTL   time.Duration `json:",omitempty"`
}

// BootRecord identifies the boot during which the agent last ran. Held lists the allocations from before that boot
// which still wait for their dependencies. From is the time since boot at which they began to wait.
type BootRecord struct {
	ID   string
	From time.Duration `json:",omitempty"`
	Held []string      `json:",omitempty"`
}

// Contents holds all records that the file contained when it was opened.
type Contents struct {
	Allocs  map[string]*msg.AssignedAlloc
	Tasks   map[string]map[string]*TaskRecord // by allocation id and task name
	Drivers map[string][]byte                 // reattach information by driver
	Lease   *LeaseRecord                      // nil if no lease was saved
	Boot    *BootRecord                       // nil if no boot record was saved
	Cluster string                            // the cluster that assigned the allocations; "" if it had no name
	Meta    map[string]*string                // node metadata set at run time; a nil value hides the configured one
	Pool    *PoolRecord                       // nil if the servers have assigned no pool
}

// PoolRecord is the pool that the servers have given the node, and the one that its configuration had then.
type PoolRecord struct{ Configured, Assigned string }

// Op is one change of a record.
type Op struct {
	bucket, key, value []byte // value nil = delete
	prefix             bool   // delete all keys with this prefix
	err                error  // set if encoding the value failed
}

// PutAlloc stores an allocation as the servers assigned it.
func PutAlloc(a *msg.AssignedAlloc) Op {
	value, err := a.MarshalMsg(nil)
	return Op{bucket: bucketAllocs, key: []byte(a.Alloc.ID), value: value, err: err}
}

// PutTask stores a task's record.
func PutTask(allocID, name string, r *TaskRecord) Op {
	return putJSON(bucketTasks, []byte(allocID+"/"+name), r)
}

func putJSON(bucket, key []byte, v any) Op {
	value, err := json.Marshal(v)
	return Op{bucket: bucket, key: key, value: value, err: err}
}

// Keys of single records in meta.
var (
	keyLease   = []byte("lease")
	keyBoot    = []byte("boot")
	keyPool    = []byte("node pool")
	keyMeta    = []byte("node metadata")
	keyCluster = []byte("cluster")
)

// PutLease stores when the node's lease was last confirmed.
func PutLease(r *LeaseRecord) Op { return putJSON(bucketMeta, keyLease, r) }

// PutBoot stores the record of the current boot.
func PutBoot(r *BootRecord) Op { return putJSON(bucketMeta, keyBoot, r) }

// PutMeta stores the node metadata that was set at run time; see Contents.
func PutMeta(m map[string]*string) Op { return putJSON(bucketMeta, keyMeta, m) }

// PutPool stores the pool that the servers have given the node.
func PutPool(r *PoolRecord) Op { return putJSON(bucketMeta, keyPool, r) }

// PutCluster stores the name of the cluster that the node takes its assignments from.
func PutCluster(name string) Op { return putJSON(bucketMeta, keyCluster, name) }

// PutDriver stores the information needed to reattach to a driver's process.
func PutDriver(name string, reattach []byte) Op {
	return Op{bucket: bucketDrivers, key: []byte(name), value: reattach}
}

// DeleteDriver forgets a driver's process.
func DeleteDriver(name string) Op { return Op{bucket: bucketDrivers, key: []byte(name)} }

// DeleteAlloc forgets an allocation and its tasks.
func DeleteAlloc(id string) []Op {
	return []Op{
		{bucket: bucketAllocs, key: []byte(id)},
		{bucket: bucketTasks, key: []byte(id + "/"), prefix: true},
	}
}

// decodeAlloc reads an assignment as PutAlloc wrote it.
func decodeAlloc(key, value []byte) (*msg.AssignedAlloc, error) {
	a := new(msg.AssignedAlloc)
	rest, err := a.UnmarshalMsg(value)
	switch {
	case err != nil:
		return nil, fmt.Errorf("allocation %q: %w", key, err)
	case len(rest) != 0 || a.Alloc == nil || a.Job == nil || a.Alloc.ID != string(key):
		return nil, fmt.Errorf("allocation %q: damaged record", key)
	}
	a.Alloc.Job = a.Job
	return a, nil
}

// decodeTask reads a record as PutTask wrote it.
func decodeTask(key, value []byte) (allocID, name string, r *TaskRecord, err error) {
	allocID, name, ok := strings.Cut(string(key), "/")
	if !ok || allocID == "" || name == "" {
		return "", "", nil, fmt.Errorf("task record with key %q", key)
	}
	r = new(TaskRecord)
	if err := json.Unmarshal(value, r); err != nil {
		return "", "", nil, fmt.Errorf("task %q: %w", key, err)
	}
	if r.Status.Phase > task.Dead {
		return "", "", nil, fmt.Errorf("task %q: unknown phase %d", key, r.Status.Phase)
	}
	if r.Handle != nil && r.Handle.Config == nil {
		return "", "", nil, fmt.Errorf("task %q: handle without configuration", key)
	}
	return allocID, name, r, nil
}

// sealed is the byte that prefixes every stored value that carries a checksum.
const sealed = 1

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// seal prefixes a value with a checksum of key and value, so that corruption on disk is detected and cannot yield, say, a wrong process id.
func seal(key, value []byte) []byte {
	out := append(make([]byte, 0, 5+len(value)), sealed)
	out = binary.BigEndian.AppendUint32(out, crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value))
	return append(out, value...)
}

// unseal verifies and strips the checksum that seal added.
func unseal(key, value []byte) ([]byte, error) {
	if len(value) < 5 || value[0] != sealed || binary.BigEndian.Uint32(value[1:]) != crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value[5:]) {
		return nil, fmt.Errorf("record %q does not have its checksum", key)
	}
	return value[5:], nil
}
