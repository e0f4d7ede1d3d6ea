// Explanations of placement, and simulations.

export interface Step {
  Do: string;
  Task?: string;
  To?: number;
  Namespace?: string;
  JobID?: string;
  Nodes?: string[];
}

export interface Remedy {
  Text: string;
  Steps: Step[] | null;
  Tried: boolean;
}

export interface Exclusion {
  Kind: string;
  Reason: string;
  Nodes: number;
  Example: string;
}

export interface Choice {
  AllocID: string;
  Name: string;
  NodeID: string;
  NodeName: string;
  Now: { NodeName: string; Chosen: boolean; Final: number }[] | null;
  Unfit?: string;
}

export interface GroupExplanation {
  Name: string;
  Count: number;
  Live: number;
  Missing: number;
  Fits: number;
  Chosen: Choice[] | null;
  Excluded: Exclusion[] | null;
  Binds: { Resource: string; Nodes: number; Asked: number; MostFree: number; On: string }[] | null;
  Remedies: Remedy[] | null;
  Waits?: string[];
}

export interface Explanation {
  Notes: string[] | null;
  Groups: GroupExplanation[] | null;
  Services?: { Name: string; Problems: { Reason: string; Remedy: string }[] | null }[];
}

export interface Scenario {
  Add?: { Count: number; Like: { Node: string } }[];
  Scale?: { Namespace: string; JobID: string; Group: string; Count: number; Relative?: boolean }[];
  Stop?: { Namespace: string; ID: string }[];
  Drain?: { Node: string; Deadline: number }[];
  Lose?: { Node: string }[];
}

export interface Fate {
  AllocID: string;
  Name: string;
  JobID: string;
  What: 'moves' | 'starts' | 'stops' | 'pending' | 'updates';
  NodeID: string;
  NodeName: string;
  ToID: string;
  ToName: string;
}

export interface Outcome {
  Namespace: string;
  JobID: string;
  Group: string;
  Count: number;
  Before: number;
  After: number;
  Move: number;
  Stop: number;
  Start: number;
  Pending: number;
  Waited: number;
  Remedies?: Remedy[];
}

export interface Fullness {
  Datacenter: string;
  Pool: string;
  Nodes: number;
  CPU: { Average: number };
  Memory: { Average: number };
}

export interface Forecast {
  Lost: { ID: string; Name: string }[] | null;
  Drained: { ID: string; Name: string }[] | null;
  Added: { ID: string; Name: string }[] | null;
  Groups: Outcome[] | null;
  Allocs: Fate[] | null;
  Fates: number;
  Stays: number;
  Before: Fullness[] | null;
  After: Fullness[] | null;
  Brake: { Engages: boolean } | null;
  Lasts: number;
  Unended?: string;
  Risks?: { Down: boolean; Text: string }[] | null;
  Warnings: string[] | null;
}
