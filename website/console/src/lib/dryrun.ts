import { put } from '../api/client';
import { query, type Query } from './query.svelte';

/** dryRun keeps asking what a change would do, for as long as request returns its address and body. */
export function dryRun<T>(request: () => [address: string, body: object] | false, busy?: (plan: T) => boolean): Query<T> {
  function load(key: string, signal: AbortSignal): Promise<T> {
    const [address, body] = JSON.parse(key) as [string, object];
    return put<T>(address, { ...body, DryRun: true }, { signal });
  }

  return query(
    () => {
      const wanted = request();
      return wanted && JSON.stringify(wanted);
    },
    { load, busy },
  );
}
