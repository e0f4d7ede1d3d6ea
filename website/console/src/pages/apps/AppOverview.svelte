<!-- @component The first tab of an app: where it comes from, what runs, and how its parts hang together. -->
<script lang="ts">
  import type { AppStatus } from '../../api/apps';
  import { get } from '../../api/client';
  import { jobURL, type Job } from '../../api/jobs';
  import { query } from '../../lib/query.svelte';
  import Card from '../../ui/Card.svelte';
  import Regions from '../jobs/Regions.svelte';
  import Usage from '../jobs/Usage.svelte';
  import Losses from '../overview/Losses.svelte';
  import Graph from './Graph.svelte';
  import Processes from './Processes.svelte';
  import Source from './Source.svelte';
  import { mainOf } from './app';
  import { rowsOf } from './graph';

  let { status }: { status: AppStatus } = $props();
  const mostDrawn = 40;
  const { Namespace } = $derived(status);
  const ids = $derived(status.Jobs ?? []);
  const main = $derived(mainOf(status.Settings));
  const process = $derived(status.Processes?.find(({ Job }) => Job.ID === main?.Job));
  const regional = query<Job[]>(() => Boolean(status.Regions?.length) && ids.join('\n'), {
    load: (_, signal) => Promise.all(ids.slice(0, mostDrawn).map((ID) => get<Job>(jobURL({ ID, Namespace }), { signal }))),
  });
  const spread = $derived(regional.data?.find((job) => job.Multiregion));
  const hasParts = $derived(ids.length > 1 || status.Databases?.length || main?.Volumes?.length || main?.Links?.length);
</script>

<Source {status} />
{#if spread && status.Regions?.length}<Regions job={spread} names={status.Regions} />{/if}
{#if process}
  <Processes {status} />
  {#if hasParts && ids.length <= mostDrawn}
    <Card flush><Graph rows={rowsOf(status)} /></Card>
  {/if}
  {#if main?.Main}
    <Usage
      title={ids.length > 1 ? `Usage of ${process.Name}` : 'Usage'}
      job={process.Job}
      hasRoutes={Boolean(main.Domains?.length)}
    />
  {/if}
  <Losses app={status} />
{/if}
