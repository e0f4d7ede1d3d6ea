// A node in full, the servers, and the tokens with which machines join.
import type { Allocation } from './instances';

export interface Device {
  Vendor: string;
  Type: string;
  Name: string;
  Instances: { ID: string; Healthy: boolean; HealthDescription: string }[] | null;
}

export interface Drain {
  IgnoreSystemJobs: boolean;
  MoveVolumes?: boolean;
  ForceDeadline: string;
  StartedAt: string;
}

export interface Node {
  Attributes: Record<string, string> | null;
  Meta: Record<string, string> | null;
  NodeResources: { Devices: Device[] | null } | null;
  Drivers: Record<string, { Detected: boolean; Healthy: boolean; HealthDescription: string }> | null;
  Events: { Message: string; Subsystem: string; Timestamp: string }[] | null;
  DrainStrategy: Drain | null;
  LastDrain: { Status: string; UpdatedAt: string; Meta: Record<string, string> | null } | null;
}

export interface NodeAllocation extends Pick<Allocation, 'TaskGroup'> {
  ID: string;
  Name: string;
  Namespace: string;
  JobID: string;
  ClientStatus: string;
  DesiredStatus: string;
  ModifyTime: number;
  DesiredTransition: { Migrate: boolean | null };
  Volumes?: { ID: string; PluginID?: string }[];
  Job: { Type: string; TaskGroups: { Name: string; Count: number; DisruptionBudget?: object | null }[] } | null;
}

export interface Member {
  Name: string;
  Addr: string;
  Status: string;
  Tags: Record<string, string | undefined>;
}

export interface ServerHealth {
  ID: string;
  Healthy: boolean;
  Voter: boolean;
  LastContact: string;
  StableSince: string;
  Disk?: string;
}

export interface Autopilot {
  Healthy: boolean;
  FailureTolerance: number;
  Servers: ServerHealth[] | null;
}

export interface JoinToken {
  ID: string;
  Role: string;
  SingleUse: boolean;
  Withdrawn: boolean;
  Uses: number;
  CreateTime: number;
  ExpireTime: number;
}

export interface NewJoinToken extends JoinToken {
  Secret: string;
  Address: string;
}
