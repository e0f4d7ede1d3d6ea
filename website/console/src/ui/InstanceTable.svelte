<!-- @component Instances, as the pages of jobs and nodes list them. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { InstanceRow } from '../api/cluster';
  import type { Figures } from '../api/usage';
  import { bytes, instanceName, megahertz, shortID } from '../lib/format';
  import { links } from '../lib/links';
  import { session } from '../lib/session.svelte';
  import InNamespace from './InNamespace.svelte';
  import Status from './Status.svelte';
  import Table from './Table.svelte';
  import Time from './Time.svelte';

  interface Props {
    rows: InstanceRow[];
    /** of says whose page this is, which then needs no column. */
    of?: 'job' | 'node';
    /** usage is by the id of the allocation. */
    usage?: Map<string, Figures>;
    presorted?: boolean;
    empty: Snippet;
  }

  let { rows, of, usage, presorted, empty }: Props = $props();
  const figures = (row: InstanceRow) => usage?.get(row.ID);
</script>

{#snippet name(row: InstanceRow)}
  <a href={links.instance(row.ID)} title={instanceName(row.Name)}>{instanceName(row.Name)}</a>
  <span class="mono muted wide">{shortID(row.ID)}</span>
  {#if row.Canary}<Status word="canary" plain />{/if}
{/snippet}

{#snippet status(row: InstanceRow)}
  <Status word={row.Standing.Word} />
  <span class="muted" title={row.Standing.Cause}>{row.Standing.Cause}</span>
{/snippet}

{#snippet job(row: InstanceRow)}
  <a href={links.job(row.Namespace, row.JobID)}>{row.JobID}</a> <InNamespace namespace={row.Namespace} />
{/snippet}

{#snippet node(row: InstanceRow)}
  {#if session.mayOn('Node', 'read')}<a href={links.node(row.NodeID)}>{row.NodeName}</a>{:else}{row.NodeName}{/if}
{/snippet}

{#snippet created(row: InstanceRow)}
  <Time at={row.CreateTime} />
{/snippet}

<Table
  label="Instances"
  {rows}
  {empty}
  {presorted}
  key={(row) => row.ID}
  sortBy="Instance"
  columns={[
    { title: 'Instance', value: (row) => row.Name, cell: name },
    { title: 'Status', value: (row) => row.Standing.Word, cell: status },
    { title: 'Job', value: (row) => row.JobID, cell: job, width: 150, wide: true, hidden: of === 'job' },
    { title: 'Node', value: (row) => row.NodeName, cell: node, width: 120, wide: true, hidden: of === 'node' },
    {
      title: 'CPU',
      value: (row) => figures(row)?.CPU,
      text: (row) => megahertz(figures(row)?.CPU),
      width: 96,
      right: true,
      wide: true,
      hidden: !usage,
    },
    {
      title: 'Memory',
      value: (row) => figures(row)?.Memory,
      text: (row) => bytes(figures(row)?.Memory),
      width: 96,
      right: true,
      wide: true,
      hidden: !usage,
    },
    { title: 'Version', value: (row) => row.JobVersion, width: 76, right: true, wide: true },
    { title: 'Restarts', value: (row) => row.Restarts, width: 80, right: true, wide: true },
    { title: 'Created', value: (row) => row.CreateTime, cell: created, width: 116, right: true, muted: true, wide: true },
  ]}
/>
