// The one event stream of a tab. Its events tell queries when to read again, and its heartbeat shows that the agent
// is there.
import { type ApiError, get, lines, messageOf, stream } from '../api/client';
import { session } from './session.svelte';

export type Topic = 'Job' | 'Allocation' | 'Evaluation' | 'Deployment' | 'Node' | 'Service' | 'Variable' | 'CSIVolume';

export interface ClusterEvent {
  Topic: string;
  Key: string;
  FilterKeys?: string[] | null;
}

export interface Listener {
  /** changed is called with the events of one batch. */
  changed(events: ClusterEvent[]): void;
  /** opened is called when the page's first stream opens, which lacks the events since the page's first reads. */
  opened(): void;
  /** refresh is called after a time without a stream, and after the viewer's own writes. */
  refresh(): void;
  /** paused is called when the tab is hidden, and stops listening. */
  paused(): void;
}

// The agent sends a heartbeat every 5 seconds.
const silenceLimit = 15_000;
const longestRetry = 3_000;
const leaderInterval = 3_000;

export const listeners = new Set<Listener>();

/** refreshAll has every query on the page read again now. */
export function refreshAll(): void {
  listeners.forEach((listener) => listener.refresh());
}

class Live {
  #stream = $state<'connecting' | 'live' | 'lost'>('connecting');
  /** interrupted is set once the page has been without a stream. */
  #interrupted = false;
  /** leaderless is set while the agent answers but knows no leader, so that nothing it says can change. */
  leaderless = $state(false);
  problem = $state('');
  /** heard is when the agent last answered, in milliseconds. */
  heard = $state(Date.now());

  get state(): 'connecting' | 'live' | 'lost' {
    return this.leaderless ? 'lost' : this.#stream;
  }

  /** follow keeps the stream open until the function that it returns is called. */
  follow(): () => void {
    let current = new AbortController();
    this.#interrupted = false;
    // A tab that nobody looks at should cost the servers nothing.
    const adjust = () => {
      current.abort();
      this.#stream = 'connecting';
      if (document.hidden) {
        this.#interrupted = true;
        listeners.forEach((listener) => listener.paused());
        return;
      }
      current = new AbortController();
      void this.#reconnect(current.signal);
      void this.#watchLeader(current.signal);
    };
    adjust();
    document.addEventListener('visibilitychange', adjust);
    return () => {
      document.removeEventListener('visibilitychange', adjust);
      current.abort();
    };
  }

  async #watchLeader(stop: AbortSignal): Promise<void> {
    let misses = 0; // one may be an ordinary election
    while (!stop.aborted) {
      await new Promise((resolve) => setTimeout(resolve, leaderInterval));
      const signal = AbortSignal.any([stop, AbortSignal.timeout(silenceLimit)]);
      const missed = await get<string>('/v1/status/leader', { signal }).then(
        () => false,
        (error: ApiError) => error.status === 500,
      );
      misses = missed ? misses + 1 : 0;
      if (this.leaderless && !missed) {
        refreshAll();
      }
      this.leaderless = misses > 1 && !stop.aborted;
    }
  }

  async #reconnect(stop: AbortSignal): Promise<void> {
    let pause = 0;
    while (!stop.aborted) {
      const began = Date.now();
      const problem = await this.#listen(stop);
      if (stop.aborted) {
        return;
      }
      this.problem = problem;
      this.#stream = 'lost';
      this.#interrupted = true;
      void session.check();
      pause = Date.now() - began > longestRetry ? 0 : Math.min(2 * pause + 250, longestRetry);
      await new Promise((resolve) => setTimeout(resolve, pause));
    }
  }

  /** listen reads one stream to its end, and returns why it ended. */
  async #listen(stop: AbortSignal): Promise<string> {
    const silence = new AbortController();
    let timer = setTimeout(() => silence.abort(), silenceLimit);
    const signal = AbortSignal.any([stop, silence.signal]);
    let opened = false;
    try {
      const response = await stream('/v1/event/stream', { namespace: '*', payload: false }, signal);
      opened = true;
      this.#stream = 'live';
      listeners.forEach((listener) => (this.#interrupted ? listener.refresh() : listener.opened()));
      for await (const batch of lines(response)) {
        clearTimeout(timer);
        timer = setTimeout(() => silence.abort(), silenceLimit);
        if (!this.leaderless) {
          this.heard = Date.now();
        }
        const events = batch.flatMap((line) => (JSON.parse(line || '{}') as { Events?: ClusterEvent[] }).Events ?? []);
        listeners.forEach((listener) => listener.changed(events));
      }
    } catch (error) {
      if (!opened) {
        return messageOf(error);
      }
    } finally {
      clearTimeout(timer);
    }
    return silence.signal.aborted ? 'The agent has gone silent.' : 'The agent has closed the connection.';
  }
}

export const live = new Live();
