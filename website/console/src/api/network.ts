// The cluster's network, and the links that a node measures.

export interface NetworkNode {
  ID: string;
  Name: string;
  Status: string;
  Supported: boolean;
  Blocks: string[];
  Address: string;
  NAT: string;
  Problem: string;
}

export interface Network {
  Config: { Mode: 'off' | 'trial' | 'on'; Range: string; Port: number; MTU?: number };
  Nodes: NetworkNode[];
  Uncovered: {
    Nodes: { ID: string; Name: string; Reason: string }[];
    Jobs: { Namespace: string; JobID: string; Reason: string; Allocations: number }[];
  };
}

/** Link has times in nanoseconds. Its RoundTrip is 0 if the peer has not answered. */
export interface Link {
  NodeID: string;
  Via?: string;
  Handshake: number;
  RoundTrip: number;
  MTU: number;
  Problem?: string;
}

export interface Links {
  Kernel: boolean;
  Links: Link[];
}

export interface GraphGroup {
  JobID: string;
  Group: string;
  Unguarded?: string;
}

/** Graph has an edge for each pair of groups that may connect, by their positions. One without Ports allows all. */
export interface Graph {
  Groups: GraphGroup[];
  Omitted: number;
  Edges: { From: number; To: number; Ports?: string[] }[];
}
