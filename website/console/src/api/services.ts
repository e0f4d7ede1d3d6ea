// The answer of /v1/services/status.

export interface ServiceInstance {
  ID: string;
  AllocID: string;
  JobID: string;
  NodeID: string;
  NodeName: string;
  Address: string;
  Port: number;
  Tags: string[] | null;
  Ready: boolean;
  /** Out says why it gets no connections. */
  Out?: string;
}

export interface Service {
  Namespace: string;
  Name: string;
  Address: string;
  Ports: number[] | null;
  Names: string[] | null;
  Jobs: string[] | null;
  Ready: number;
  Failover?: string;
  FailoverReady?: number;
  Instances: ServiceInstance[] | null;
  Problems: { Reason: string; Remedy: string }[] | null;
}

export interface Catalog {
  Services: Service[] | null;
}
