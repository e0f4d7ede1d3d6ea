package model

import (
	"cmp"
	"fmt"

	"github.com/steppe-project/steppe/internal/seq"
)

// JobListStub is a job in a list.
type JobListStub struct {
	ID                string
	ParentID          string
	Name              string
	Namespace         string
	Datacenters       []string
	NodePool          string
	Multiregion       *Multiregion
	Type              string
	Priority          int
	Periodic          bool
	ParameterizedJob  bool
	Stop              bool
	Status            string
	StatusDescription string
	JobSummary        *JobSummary
	CreateIndex       uint64
	ModifyIndex       uint64
	JobModifyIndex    uint64
	SubmitTime        int64
	Meta              map[string]string `json:",omitempty"`
	// Idle is set if all of the job's groups are scaled to zero until a request arrives.
	Idle bool `msg:",omitempty" json:",omitempty"`
	// Spec, which is the whole job, and Outline are each set if the list was asked for them, and the caller may read the job.
	Spec    *Job        `msg:",omitempty" json:",omitempty"`
	Outline *JobOutline `msg:",omitempty" json:",omitempty"`
}

// Stub returns the job as lists show it. Meta is included on request only.
func (j *Job) Stub(summary *JobSummary, meta bool) *JobListStub {
	s := &JobListStub{
		ID: j.ID, ParentID: j.ParentID, Name: j.Name, Namespace: j.Namespace, Datacenters: j.Datacenters,
		NodePool: j.NodePool, Multiregion: j.Multiregion, Type: j.Type, Priority: j.Priority,
		Periodic: j.Periodic != nil, ParameterizedJob: j.ParameterizedJob != nil && !j.Dispatched,
		Stop: j.Stop, Status: j.Status, StatusDescription: j.StatusDescription, JobSummary: summary,
		CreateIndex: j.CreateIndex, ModifyIndex: j.ModifyIndex, JobModifyIndex: j.JobModifyIndex, SubmitTime: j.SubmitTime,
		Idle: j.AllIdle(),
	}
	if meta {
		s.Meta = j.Meta
	}
	return s
}

// AllocListStub is an allocation in a list.
type AllocListStub struct {
	ID                    string
	EvalID                string
	Name                  string
	Namespace             string
	NodeID                string
	NodeName              string
	JobID                 string
	JobType               string
	JobVersion            uint64
	TaskGroup             string
	AllocatedResources    *AllocatedResources `json:",omitempty"`
	NetworkStatus         *AllocNetworkStatus `msg:",omitempty" json:",omitempty"` // set with AllocatedResources, if the ports are not published on the node
	DesiredStatus         string
	DesiredDescription    string
	DesiredTransition     DesiredTransition
	ClientStatus          string
	ClientDescription     string
	TaskStates            map[string]*TaskState
	DeploymentStatus      *AllocDeploymentStatus
	FollowupEvalID        string
	NextAllocation        string
	RescheduleTracker     *RescheduleTracker
	PreemptedAllocations  []string
	PreemptedByAllocation string
	CreateIndex           uint64
	ModifyIndex           uint64
	CreateTime            int64
	ModifyTime            int64
	UnknownSince          int64 `msg:",omitempty" json:",omitempty"`
	// FailingCheck is the result of Allocation.FailingCheck.
	FailingCheck string `msg:",omitempty" json:",omitempty"`
	// Starting says why an instance without a fault does not serve yet. It is set by verdict.Stub.
	Starting string `msg:",omitempty" json:",omitempty"`
	// Spare is set for the replica of a database, which does not serve.
	Spare bool `msg:",omitempty" json:",omitempty"`
	// Reach is set if the list was asked for it.
	Reach []Reach `msg:",omitempty" json:",omitempty"`
	// Programs is the result of Allocation.Programs, if the list was asked for it.
	Programs map[string]string `msg:",omitempty" json:",omitempty"`
}

// Reach says who can connect to an allocation.
type Reach struct {
	// Task is "" for all tasks.
	Task string `msg:",omitempty" json:",omitempty"`
	// At is the number of a node's port, or the host name of a route. It is "" for the ports that are not published.
	At string `msg:",omitempty" json:",omitempty"`
	// Who is a reach.Scope.
	Who string
}

// Stub returns the allocation as lists show it.
func (a *Allocation) Stub(resources, taskStates bool) *AllocListStub {
	s := &AllocListStub{
		ID: a.ID, EvalID: a.EvalID, Name: a.Name, Namespace: a.Namespace, NodeID: a.NodeID, NodeName: a.NodeName,
		JobID: a.JobID, JobVersion: a.JobVersion, TaskGroup: a.TaskGroup,
		DesiredStatus: a.DesiredStatus, DesiredDescription: a.DesiredDescription, DesiredTransition: a.DesiredTransition,
		ClientStatus: a.ClientStatus, ClientDescription: a.ClientDescription,
		DeploymentStatus: a.DeploymentStatus, FollowupEvalID: a.FollowupEvalID, NextAllocation: a.NextAllocation,
		RescheduleTracker: a.RescheduleTracker, PreemptedAllocations: a.PreemptedAllocations,
		PreemptedByAllocation: a.PreemptedByAllocation,
		CreateIndex:           a.CreateIndex, ModifyIndex: a.ModifyIndex, CreateTime: a.CreateTime, ModifyTime: a.ModifyTime, UnknownSince: a.UnknownSince,
		FailingCheck: a.FailingCheck(),
	}
	if a.Job != nil {
		s.JobType = a.Job.Type
	}
	if resources {
		s.AllocatedResources = a.AllocatedResources
	}
	if resources && a.NetworkStatus != nil && a.NetworkStatus.Direct {
		s.NetworkStatus = a.NetworkStatus
	}
	if taskStates {
		s.TaskStates = a.TaskStates
	}
	return s
}

// NodeListStub is a node in a list.
type NodeListStub struct {
	Address               string
	ID                    string
	Attributes            map[string]string `json:",omitempty"`
	Datacenter            string
	Name                  string
	NodeClass             string
	NodePool              string
	Version               string // the API version that the node implements
	SteppeVersion         string
	Drain                 bool
	SchedulingEligibility string
	Status                string
	StatusDescription     string
	Drivers               map[string]*DriverInfo
	HostVolumes           map[string]*HostVolumeInfo
	NodeResources         *NodeResources         `json:",omitempty"`
	ReservedResources     *NodeReservedResources `json:",omitempty"`
	LastDrain             *DrainMetadata
	CreateIndex           uint64
	ModifyIndex           uint64
}

// Node attributes that hold the API version the agent implements, and the agent's own version.
const AttrVersion, AttrSteppeVersion = "nomad.version", "steppe.version"

// AttrNetwork is the attribute of nodes on which groups can have a network of their own.
const AttrNetwork = "steppe.network"

// Stub returns the node as lists show it; address is the host part of HTTPAddr.
func (n *Node) Stub(resources, attributes bool) *NodeListStub {
	s := &NodeListStub{
		Address: hostPart(n.HTTPAddr), ID: n.ID, Datacenter: n.Datacenter, Name: n.Name, NodeClass: n.NodeClass,
		NodePool: n.NodePool, Version: n.Attributes[AttrVersion], SteppeVersion: n.Attributes[AttrSteppeVersion], Drain: n.DrainStrategy != nil,
		SchedulingEligibility: n.SchedulingEligibility, Status: n.Status, StatusDescription: n.StatusDescription,
		Drivers: n.Drivers, HostVolumes: n.HostVolumes, LastDrain: n.LastDrain,
		CreateIndex: n.CreateIndex, ModifyIndex: n.ModifyIndex,
	}
	if resources {
		s.NodeResources, s.ReservedResources = n.NodeResources, n.ReservedResources
	}
	if attributes {
		s.Attributes = n.Attributes
		return s
	}
	for _, name := range []string{AttrNetworkProblem, AttrDiskProblem, AttrMemoryProblem} {
		problem := n.Attributes[name]
		if problem == "" {
			continue
		}
		seq.Put(&s.Attributes, name, problem)
	}
	return s
}

func hostPart(addr string) string {
	for i := len(addr) - 1; i >= 0; i-- {
		if addr[i] == ':' {
			return addr[:i]
		}
	}
	return addr
}

// Stub returns the short form of the evaluation that is used in lists of related evaluations.
func (e *Evaluation) Stub() *EvaluationStub {
	return &EvaluationStub{
		ID: e.ID, Priority: e.Priority, Type: e.Type, TriggeredBy: e.TriggeredBy, Namespace: e.Namespace, JobID: e.JobID,
		NodeID: e.NodeID, DeploymentID: e.DeploymentID, Status: e.Status, StatusDescription: e.StatusDescription,
		WaitUntil: e.WaitUntil, NextEval: e.NextEval, PreviousEval: e.PreviousEval, BlockedEval: e.BlockedEval,
		CreateIndex: e.CreateIndex, ModifyIndex: e.ModifyIndex, CreateTime: e.CreateTime, ModifyTime: e.ModifyTime,
	}
}

// Programs returns for each task its image, or else its command, or else its driver.
func (a *Allocation) Programs() map[string]string {
	programs := map[string]string{}
	for _, t := range cmp.Or(a.Job.Group(a.TaskGroup), &TaskGroup{}).Tasks {
		programs[t.Name] = t.Driver
		for _, key := range []string{"command", "image"} {
			if value, has := t.Config[key]; has {
				programs[t.Name] = fmt.Sprint(value)
			}
		}
	}
	return programs
}
