<!-- @component Jobs with their state, address and usage. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { url } from '../../api/client';
  import type { JobRow } from '../../api/cluster';
  import { total, type GroupUsage, type Metric } from '../../api/usage';
  import { bytes, megahertz, none, shortImage } from '../../lib/format';
  import { links, projectOf } from '../../lib/links';
  import { routeList } from '../../lib/lists';
  import { query } from '../../lib/query.svelte';
  import ExternalLink from '../../ui/ExternalLink.svelte';
  import Status from '../../ui/Status.svelte';
  import Table from '../../ui/Table.svelte';
  import Time from '../../ui/Time.svelte';
  import { byJob, hasInstances, keyOf, stateOf } from './state';

  interface Props {
    rows: JobRow[];
    /** launches are the children of one job, which have no address or usage of their own. */
    launches?: boolean;
    sortBy?: string;
    empty?: Snippet;
  }

  let { rows, launches, sortBy, empty }: Props = $props();
  const routes = routeList(() => !launches && { namespace: '*' }, true);
  const usage = query<GroupUsage[]>(() => !launches && url('/v1/usage/groups', { namespace: '*', since: '1m', points: 1 }), {
    minor: true,
  });
  const routesOf = $derived(byJob(routes.data?.Routes?.filter((route) => route.URL)));
  const usageOf = $derived(byJob(usage.stale ? [] : usage.data));
  const key = (job: JobRow) => keyOf(job.Namespace, job.ID);

  function used(job: JobRow, metric: Metric): number | undefined {
    return total(usageOf.get(key(job))?.map((group) => group.Now) ?? [], metric);
  }

  function instances(job: JobRow): string {
    return !hasInstances(job) ? none : `${job.Running}/${job.Wanted}`;
  }
</script>

{#snippet name(job: JobRow)}
  <a href={links.job(job.Namespace, job.ID)} title={job.ID}>{launches ? job.ID.slice(job.ParentID.length + 1) : job.ID}</a>
  {#if job.Namespace !== 'default'}<Status word={job.Namespace} tone="neutral" plain />{/if}
{/snippet}

{#snippet status(job: JobRow)}
  {const state = $derived(stateOf(job))}
  <Status word={state.word} tone={state.tone} />
{/snippet}

{#snippet address(job: JobRow)}
  {const all = $derived(routesOf.get(key(job)) ?? [])}
  {#if all[0]}
    <ExternalLink href={all[0].URL} />
    {#if all.length > 1}+{all.length - 1}{/if}
  {:else}
    <span title={job.Images?.join(', ')}>{job.Images?.map(shortImage).join(', ')}</span>
  {/if}
{/snippet}

{#snippet app(job: JobRow)}
  {#if job.Set}<a href={links.app(job.Namespace, projectOf(job.Namespace, job.Set))}>{projectOf(job.Namespace, job.Set)}</a>{/if}
{/snippet}

{#snippet changed(job: JobRow)}
  <Time at={job.SubmitTime} />
{/snippet}

<Table
  label="Jobs"
  {rows}
  {key}
  {sortBy}
  {empty}
  columns={[
    { title: 'Name', value: (job) => job.ID, cell: name },
    { title: 'Status', value: (job) => stateOf(job).word, cell: status, width: 136 },
    { title: 'Up', value: (job) => job.Running, text: instances, width: 70 },
    { title: 'Address or image', cell: address, muted: true, wide: true, hidden: launches },
    { title: 'Cause', text: (job) => job.Standing.Cause, muted: true, wide: true, hidden: !launches },
    {
      title: 'App',
      value: (job) => job.Set,
      cell: app,
      width: 110,
      wide: true,
      hidden: !rows.some((job) => job.Set),
    },
    {
      title: 'CPU',
      value: (job) => used(job, 'CPU'),
      text: (job) => megahertz(used(job, 'CPU')),
      width: 92,
      right: true,
      wide: true,
      hidden: launches,
    },
    {
      title: 'Memory',
      value: (job) => used(job, 'Memory'),
      text: (job) => bytes(used(job, 'Memory')),
      width: 104,
      right: true,
      wide: true,
      hidden: launches,
    },
    {
      title: 'Changed',
      value: (job) => job.SubmitTime,
      cell: changed,
      width: 116,
      right: true,
      muted: true,
      wide: true,
    },
  ]}
/>
