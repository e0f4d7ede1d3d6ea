// The lists that many views share. Like all types in this folder, they name only the fields that the console reads.
// Numbers that are times or durations are in nanoseconds, and Go writes an empty list as null.

export interface Standing {
  Word: string;
  Cause: string;
}

export interface JobRow {
  ID: string;
  Namespace: string;
  Name: string;
  Type: string;
  ParentID: string;
  Set: string;
  Images: string[] | null;
  Version: number;
  SubmitTime: number;
  Stop: boolean;
  Periodic: boolean;
  Paused?: boolean;
  Parameterized: boolean;
  Wanted: number;
  Running: number;
  Unplaced: number;
  Standing: Standing;
  Deployment: { ID: string; Status: string; AwaitsPromotion: boolean } | null;
}

export interface InstanceRow {
  ID: string;
  Name: string;
  Namespace: string;
  JobID: string;
  TaskGroup: string;
  JobVersion: number;
  NodeID: string;
  NodeName: string;
  ClientStatus: string;
  DesiredStatus: string;
  Canary: boolean;
  Healthy: boolean | null;
  Restarts: number;
  CreateTime: number;
  ModifyTime: number;
  Standing: Standing;
}

export interface Share {
  Total: number;
  Reserved: number;
}

export interface NodeRow {
  ID: string;
  Name: string;
  Address: string;
  Datacenter: string;
  NodePool: string;
  NodeClass: string;
  Version: string;
  Status: string;
  SchedulingEligibility: string;
  Drain: boolean;
  Standing: Standing;
  Allocs: number;
  /** CPU is in MHz, Memory and Disk in MB. */
  CPU: Share;
  Memory: Share;
  Disk: Share;
}

export interface Alert {
  ID: string;
  Kind: string;
  Severity: 'warning' | 'critical';
  Subject: string;
  Namespace?: string;
  JobID?: string;
  NodeID?: string;
  ServerID?: string;
  Cause: string;
  Next: string;
  StartedAt: number;
  EndedAt?: number;
  EndReason?: string;
  SilencedUntil?: number;
}

export interface Certificate {
  Source: string;
  Issuer: string;
  NotAfter: number;
  Lapsed?: number;
  RenewAt?: number;
  Problem?: string;
  RetryAt?: number;
}

export interface Route {
  Namespace: string;
  JobID: string;
  Number: number;
  Service: string;
  Port: string;
  Host: string;
  Route: { Path?: string; Exact?: boolean; Closed?: string; Compress?: boolean; CORS?: { Origins: string[] } };
  URL: string;
  Instances: number;
  Ready: number;
  Problem?: string;
  Idle?: boolean;
  UsersProblem?: string;
  Foreign?: number;
  AuthDown?: boolean;
  Certificate?: Certificate;
}

export interface RouteList {
  Routes: Route[] | null;
  Nodes: { Count: number; Impaired: number; Problems?: { Node: string; Problem: string }[] };
  ACME: boolean;
  Authority?: string;
}

/** LossPlan says what becomes of the data of a machine that is gone. */
export interface LossPlan {
  NodeName: string;
  Notes: string[];
  Warnings: string[] | null;
  /** Expect makes the servers refuse another plan than this one. */
  Expect: string;
}

/** From and Until are minutes after midnight. */
export interface RebootWindow {
  Day: number;
  From: number;
  Until: number;
  Zone: string;
  Due: { ID: string; Name: string; Obstacle?: string }[] | null;
}
