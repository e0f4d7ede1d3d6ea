<script lang="ts">
  import { get, path, url } from '../../api/client';
  import type { JobRow } from '../../api/cluster';
  import type { Job } from '../../api/jobs';
  import { query } from '../../lib/query.svelte';
  import { showRegion } from '../../lib/region';
  import Button from '../../ui/Button.svelte';
  import Status from '../../ui/Status.svelte';
  import { stateOf } from './state';

  let { job, name }: { job: Job; name: string } = $props();

  async function load(address: string, signal: AbortSignal): Promise<{ row?: JobRow; rollout?: number }> {
    const [row] = await get<JobRow[]>(address, { signal });
    const own = row && (await get<Job>(url(path`/v1/job/${job.ID}`, { namespace: job.Namespace, region: name }), { signal }));
    return { row, rollout: own?.Multiregion?.Rollout };
  }

  const copy = query(() => url('/v1/standing/jobs', { namespace: job.Namespace, job: job.ID, region: name }), {
    topics: ['Job', 'Deployment'],
    about: () => job.ID,
    load,
  });
  const row = $derived(copy.data?.row);
</script>

<div class="stack tight">
  <h3>{name}</h3>
  {#if copy.error}
    <div><Status word={copy.error.status === 403 ? 'denied' : 'unreachable'} tone="warn" /></div>
    <p class="small muted">{copy.error.message}</p>
  {:else if row}
    {const state = $derived(stateOf(row))}
    <div><Status word={state.word} tone={state.tone} /></div>
    <p class="small muted">
      {copy.data?.rollout ? `Rollout ${copy.data.rollout}` : 'Changed by itself'}, {row.Running} of {row.Wanted} running
    </p>
    {#if name !== job.Region}
      <div><Button label="Show in {name}" small onclick={() => showRegion(name, location.pathname + location.search)} /></div>
    {/if}
  {:else if copy.data}
    <div><Status word="not deployed" tone="warn" /></div>
  {/if}
</div>
