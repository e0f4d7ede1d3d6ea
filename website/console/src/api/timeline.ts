// The answers of /v1/timeline, /v1/audit and /v1/logs. Times are nanoseconds since 1970.

export interface TimelineEvent {
  Time: number;
  Kind: string;
  Problem?: boolean;
  Namespace?: string;
  App?: string;
  Job?: string;
  Node?: string;
  AllocID?: string;
  Author?: string;
  Reason?: string;
  Subject: string;
  Text: string;
  Output?: string;
  Count?: number;
  Instances?: number;
  Until?: number;
}

export interface Gap {
  From: number;
  To: number;
  Reason: string;
}

export interface Timeline {
  Since: number;
  Until: number;
  Events: TimelineEvent[];
  Gaps: Gap[];
  CutAt?: number;
}

/** Scope selects a timeline. Without app and node it is the cluster's. */
export interface Scope {
  namespace?: string;
  app?: string;
  node?: string;
}

export interface AuditRecord {
  Time: number;
  Server: string;
  Kind: string;
  ID: string;
  Name: string;
  From: string;
  Action: string;
  DryRun?: boolean;
  Namespace: string;
  Object: string;
  Result: string;
}

export interface Audit {
  Records: AuditRecord[];
  CutAt?: number;
  Missing: { Server: string; Reason: string }[];
}

export interface LogFrame {
  Sources?: { Name: string; Task: string; Node: string; Tasks: number }[];
  Lines?: { Source: number; Time: number; Stderr?: boolean; Data: string }[];
  Notes?: { Text: string }[];
  End?: boolean;
}
