// What the lists say about a job, beyond the status word of the servers.
import type { JobRow, Route } from '../../api/cluster';
import { count, readable, sentence } from '../../lib/format';
import { toneOf, type Tone } from '../../lib/tone';

export interface JobState {
  word: string;
  tone: Tone;
  /** detail is the cause of a problem, or what is going on. */
  detail: string;
  needsAttention: boolean;
}

export function isTemplate(job: JobRow): boolean {
  return (job.Periodic || job.Parameterized) && !job.ParentID;
}

/** hasInstances reports whether a job runs instances of its own, or should. */
export function hasInstances(job: JobRow): boolean {
  return job.Running > 0 || (job.Wanted > 0 && !isTemplate(job) && job.Standing.Word !== 'complete');
}

export function kindOf(job: JobRow): string {
  if (isTemplate(job)) {
    return job.Paused ? 'not scheduled' : job.Periodic ? 'scheduled' : 'on demand';
  }
  return job.Type;
}

export function stateOf(job: JobRow): JobState {
  const word = job.Standing.Word;
  const cause = readable(job.Standing.Cause);
  const tone = toneOf(word);
  const isUnplaced = job.Unplaced > 0 && !job.Stop;
  // A word with a remark, such as "running (1 of 3 restarting)", is too long for a list.
  const remark = /^running \((.*)\)$/.exec(word)?.[1];
  if (isUnplaced && (remark || tone === 'good' || tone === 'busy')) {
    const detail = `${count(job.Unplaced, 'instance')} of ${job.Wanted} cannot be placed`;
    return { word: job.Running > 0 ? 'partly running' : 'waiting', tone: 'warn', detail, needsAttention: true };
  }
  if (remark) {
    return { word: 'degraded', tone: 'warn', detail: sentence([remark, cause].filter(Boolean).join(': ')), needsAttention: true };
  }
  if (tone === 'bad' || tone === 'warn') {
    return { word, tone, detail: sentence(cause), needsAttention: true };
  }
  if (job.Deployment?.AwaitsPromotion) {
    return { word: 'canary', tone: 'busy', detail: `Version ${job.Version} waits to be promoted`, needsAttention: true };
  }
  if (job.Deployment && word === 'running') {
    const verb = job.Deployment.Status === 'paused' ? 'is paused' : 'is rolling out';
    return {
      word: job.Version > 0 ? 'updating' : 'starting',
      tone: 'busy',
      detail: `Version ${job.Version} ${verb}`,
      needsAttention: false,
    };
  }
  if (isTemplate(job) && word === 'running') {
    return { word: kindOf(job), tone: 'neutral', detail: cause, needsAttention: false };
  }
  return { word, tone, detail: cause, needsAttention: false };
}

export function keyOf(namespace: string, id: string): string {
  return `${namespace}/${id}`;
}

/** byJob groups routes or figures by the keyOf their job. */
export function byJob<T extends Pick<Route, 'Namespace' | 'JobID'>>(items: T[] | null | undefined): Map<string, T[]> {
  const groups = new Map<string, T[]>();
  for (const item of items ?? []) {
    const key = keyOf(item.Namespace, item.JobID);
    const group = groups.get(key) ?? [];
    group.push(item);
    groups.set(key, group);
  }
  return groups;
}
