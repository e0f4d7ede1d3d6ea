// Jobs, their deployments, and plans of changes to them.
import { path, url, type Params } from './client';

export interface Task {
  Name: string;
  Driver: string;
  Config: { image?: unknown; command?: unknown } | null;
  Resources: { CPU: number; Cores: number; MemoryMB: number } | null;
  Services: { Name: string }[] | null;
}

export interface TaskGroup {
  Name: string;
  Count: number;
  Tasks: Task[];
  Services: { Name: string }[] | null;
  Volumes: Record<string, { Source: string; Type: string }> | null;
  Scaling: { Min: number; Max: number } | null;
}

export interface Job {
  ID: string;
  Region: string;
  Multiregion: { Regions: { Name: string }[]; Rollout?: number } | null;
  Namespace: string;
  Type: string;
  Priority: number;
  NodePool: string;
  Datacenters: string[] | null;
  TaskGroups: TaskGroup[];
  Meta: Record<string, string> | null;
  Periodic: { Enabled: boolean; ProhibitOverlap: boolean; Spec: string; Specs: string[] | null; TimeZone: string } | null;
  ParameterizedJob: { Payload: string; MetaRequired: string[] | null; MetaOptional: string[] | null } | null;
  ParentID: string;
  Stop: boolean;
  Stable: boolean;
  Version: number;
  VersionTag: { Name: string } | null;
  SubmitTime: number;
  JobModifyIndex: number;
}

export interface Submission {
  Source: string;
  Format: string;
  VariableFlags: Record<string, string> | null;
  Variables: string;
}

export interface GroupRollout {
  DesiredCanaries: number;
  DesiredTotal: number;
  PlacedAllocs: number;
  HealthyAllocs: number;
  UnhealthyAllocs: number;
  Promoted: boolean;
  AutoPromote: boolean;
  AutoRevert: boolean;
  RequireProgressBy: string;
  PullError?: string;
}

export interface Deployment {
  ID: string;
  JobVersion: number;
  Status: string;
  StatusDescription: string;
  TaskGroups: Record<string, GroupRollout> | null;
  CreateTime: number;
}

export interface Autoscaling {
  Group: string;
  Min: number;
  Max: number;
  Reason: string;
}

/** Diff is a job, group, task or block with what has changed in it. */
export interface Diff {
  Type: 'None' | 'Added' | 'Deleted' | 'Edited';
  Name?: string;
  Fields: { Type: Diff['Type']; Name: string; Old: string; New: string }[] | null;
  Objects: Diff[] | null;
  TaskGroups?: Diff[] | null;
  Tasks?: Diff[] | null;
}

export interface PlacementFailure {
  NodesEvaluated: number;
  CoalescedFailures: number;
  ConstraintFiltered: Record<string, number> | null;
  DimensionExhausted: Record<string, number> | null;
  QuotaExhausted: string[] | null;
  Remedies?: string[];
  Waits?: string[];
  Gang?: string;
}

export interface Plan {
  Annotations: { DesiredTGUpdates: Record<string, Record<string, number>> | null } | null;
  FailedTGAllocs: Record<string, PlacementFailure> | null;
  Diff: Diff | null;
  Placements: { NodeName: string }[] | null;
  Replaced?: { TaskGroup: string }[] | null;
  Warnings: string;
  Note?: string;
}

/** jobURL is the address of a job in the API, or of one of its parts such as "versions". */
export function jobURL(job: Pick<Job, 'ID' | 'Namespace'>, part = '', params: Params = {}): string {
  return url(path`/v1/job/${job.ID}` + (part && `/${part}`), { namespace: job.Namespace, ...params });
}
