// A query is a read that stays current while its component is on the page.
import { untrack } from 'svelte';
import { ApiError, costs, get, messageOf } from '../api/client';
import { listeners, type ClusterEvent, type Listener, type Topic } from './live.svelte';
import { session } from './session.svelte';
import { isFrozen } from './unsaved';

export interface QueryOptions<T> {
  /** topics are those whose events make it read again. */
  topics?: Topic[];
  /** about narrows the events to those of one job or object. Events of nodes are not narrowed. */
  about?: () => string;
  /** minor is for details of a view. Their first read waits until the rest has been drawn. */
  minor?: boolean;
  /** busy tells whether the data shows work under way that has no events, which is then read more often. */
  busy?: (data: T) => boolean;
  /** load replaces the plain GET of the address, which then only serves as a key. */
  load?: (address: string, signal: AbortSignal) => Promise<T>;
}

// Usage, alerts and a few other things have no events, so every query also reads again after this time.
const pollInterval = 10_000;
const busyInterval = 1000;
const timeout = 15_000;
const shortestPause = 250;
// Reading again sooner after the first read would compete with drawing the page.
const firstPause = 1000;
// A query may take this share of a server's core, so that the few on a page stay under 5 % together. It can save up
// or owe only so many milliseconds, which keeps the first changes after a quiet time quick.
const share = 0.005;
const mostCredit = 150;

export class Query<T> {
  /** data is undefined until the first answer. It stays if a later read fails, and is then stale. */
  data = $state.raw<T>();
  error = $state.raw<ApiError>();
  stale = $state(false);
  retry = () => {};
}

/** Reader keeps a query current for one address. */
class Reader<T> implements Listener {
  #began = performance.now();
  #stop = new AbortController();
  #timer: ReturnType<typeof setTimeout> | undefined;
  #reading = false;
  #wanted: 'now' | 'soon' | 'later' = 'later';
  #finished = 0;
  #durations: number[] = [];
  #credit = mostCredit;

  constructor(
    readonly query: Query<T>,
    readonly address: string,
    readonly options: QueryOptions<T>,
  ) {}

  changed(events: ClusterEvent[]): void {
    const about = this.options.about?.();
    const matters = (event: ClusterEvent) =>
      this.options.topics?.includes(event.Topic as Topic) &&
      (!about || event.Topic === 'Node' || event.Key === about || event.FilterKeys?.includes(about));
    if (events.some(matters)) {
      this.#readSoon();
    }
  }

  opened(): void {
    if (this.options.topics) {
      this.#readSoon();
    }
  }

  refresh(): void {
    this.#wanted = 'now';
    this.#schedule();
  }

  paused(): void {
    this.query.stale = true;
  }

  close(): void {
    this.#stop.abort();
    clearTimeout(this.#timer);
  }

  #readSoon(): void {
    if (this.#wanted === 'later') {
      this.#wanted = 'soon';
      this.#schedule();
    }
  }

  #schedule(): void {
    clearTimeout(this.#timer);
    if (this.#reading || this.#stop.signal.aborted || document.hidden) {
      return;
    }
    const pause = Math.max(this.#durations.length === 1 ? firstPause : shortestPause, -this.#credit / share);
    const isBusy = this.query.data !== undefined && this.options.busy?.(this.query.data);
    const poll = this.query.error ? pollInterval / 4 : Math.max(pause, isBusy ? busyInterval : pollInterval);
    const wait = { now: 0, soon: pause, later: poll }[this.#wanted];
    const left = wait > 0 ? this.#finished + wait - performance.now() : 0;
    if (this.#finished > 0) {
      this.#timer = setTimeout(() => void this.#read(), left);
    } else if (this.options.minor) {
      requestAnimationFrame(() => {
        clearTimeout(this.#timer);
        this.#timer = setTimeout(() => this.#reading || void this.#read());
      });
    } else {
      void this.#read(); // the agent works while the browser draws the empty page
    }
  }

  async #read(): Promise<void> {
    this.#reading = true;
    this.#wanted = 'later';
    const signal = AbortSignal.any([this.#stop.signal, AbortSignal.timeout(timeout)]);
    try {
      const data = await (this.options.load?.(this.address, signal) ?? get<T>(this.address, { signal }));
      this.#charge(costs.get(signal) ?? 0);
      this.#show(data, undefined);
    } catch (thrown) {
      const error = thrown instanceof ApiError ? thrown : new ApiError(0, messageOf(thrown));
      const isGone = error.status === 403 || error.status === 404;
      if (error.status === 403 && !this.query.error) {
        void session.check();
      }
      this.#show(isGone ? undefined : this.query.data, error);
    }
    this.#reading = false;
    this.#finished = performance.now();
    this.#schedule();
  }

  #charge(duration: number): void {
    this.#durations = [...this.#durations.slice(-2), duration];
    // The least of the last durations is the cost: the others were also waiting for something else.
    const cost = this.#durations.length > 1 ? Math.min(...this.#durations) : 0;
    const earned = (performance.now() - this.#finished) * share;
    this.#credit = Math.max(-mostCredit, Math.min(mostCredit, this.#credit + earned) - cost);
  }

  #show(data: T | undefined, error: ApiError | undefined): void {
    const isKept = this.query.data !== undefined && isFrozen(this.#began);
    if (!this.#stop.signal.aborted && !isKept) {
      this.query.data = data;
      this.query.error = error;
      this.query.stale = error !== undefined || document.hidden;
    }
  }
}

/**
 * query reads an address, and reads it again when it may have changed. Call it while a component starts. When the
 * address changes, the data is dropped. Without an address nothing is read, as for what the token may not see.
 */
export function query<T>(address: () => string | false | undefined, options: QueryOptions<T> = {}): Query<T> {
  const result = new Query<T>();
  const current = $derived(address());
  $effect.pre(() => {
    result.data = undefined;
    result.error = undefined;
    result.stale = false;
    if (!current) {
      return;
    }
    const reader = new Reader(result, current, options);
    result.retry = () => reader.refresh();
    listeners.add(reader);
    untrack(() => reader.refresh());
    return () => {
      listeners.delete(reader);
      reader.close();
    };
  });
  return result;
}
