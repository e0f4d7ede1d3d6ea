// The answers of /v1/usage. CPU is in MHz, memory in bytes, latency in milliseconds, and the rest is by the second.

export type Metric =
  | 'CPU'
  | 'Memory'
  | 'Throttled'
  | 'NetworkIn'
  | 'NetworkOut'
  | 'DiskRead'
  | 'DiskWrite'
  | 'MemoryWait'
  | 'DiskWait'
  | 'Instances'
  | 'Requests'
  | 'Errors'
  | 'Latency'
  | 'Latency95'
  | 'InFlight';

export type Figures = Partial<Record<Metric, number>>;

/** Series is a stretch of history, in which null is a time without a measurement. */
export interface Series {
  Start: string;
  Step: number;
  Values: Partial<Record<Metric, (number | null)[]>> | null;
}

export interface Measured {
  Now: Figures | null;
  History: Series;
}

export interface Change {
  Requested: number;
  Used: number;
  Advised: number;
}

export interface GroupUsage extends Measured {
  Namespace: string;
  JobID: string;
  Group: string;
  Requested: Figures | null;
  Instances?: { AllocID: string; Tasks: Record<string, Figures> }[];
  Advice?: { Task: string; CPU?: Change; Memory?: Change }[];
}

/** RouteUsage without an Address is the sum of a group's routes. */
export interface RouteUsage extends Measured {
  Namespace: string;
  JobID: string;
  Group: string;
  Address?: string;
}

export interface NodeUsage extends Measured {
  ID: string;
  Name: string;
  Capacity: Figures | null;
}

/** total adds up a metric. It is undefined if none of the figures has it. */
export function total(all: (Figures | null | undefined)[], metric: Metric): number | undefined {
  const values = all.map((figures) => figures?.[metric]).filter((value) => value !== undefined);
  return values.length > 0 ? values.reduce((a, b) => a + b) : undefined;
}

/** merge combines histories of one window into one, by default by adding them up. */
export function merge(all: Series[], combine = (a: number, b: number) => a + b): Series | undefined {
  const first = all[0];
  if (!first) {
    return undefined;
  }
  const merged: NonNullable<Series['Values']> = {};
  for (const series of all) {
    for (const [metric, values] of Object.entries(series.Values ?? {})) {
      const sofar = merged[metric as Metric] ?? [];
      merged[metric as Metric] = values.map((value, i) => {
        const other = sofar[i] ?? null;
        return value === null || other === null ? (value ?? other) : combine(value, other);
      });
    }
  }
  return { Start: first.Start, Step: first.Step, Values: merged };
}
