<!-- @component One row for each app. With brief, it leaves out the columns that the overview has no room for. -->
<script lang="ts">
  import { TriangleAlert } from 'lucide';
  import type { Snippet } from 'svelte';
  import type { AppRow } from '../../api/apps';
  import { count, none, readable } from '../../lib/format';
  import { links } from '../../lib/links';
  import ExternalLink from '../../ui/ExternalLink.svelte';
  import Icon from '../../ui/Icon.svelte';
  import InNamespace from '../../ui/InNamespace.svelte';
  import Status from '../../ui/Status.svelte';
  import Table from '../../ui/Table.svelte';
  import Time from '../../ui/Time.svelte';
  import { keyOf } from '../jobs/state';

  let { rows, brief, sortBy, empty }: { rows: AppRow[]; brief?: boolean; sortBy?: string; empty?: Snippet } = $props();
  const up = ({ Running, Wanted }: AppRow) => (Running + Wanted > 0 ? `${Running}/${Wanted}` : none);
  const parts = ({ Databases, Previews }: AppRow) =>
    [Databases?.length && count(Databases.length, 'database'), Previews && count(Previews, 'preview')].filter(Boolean).join(', ');
</script>

{#snippet name(app: AppRow)}
  <a href={links.app(app.Namespace, app.Name)} title={app.Name}>{app.Name}</a>
  <InNamespace namespace={app.Namespace} />
{/snippet}

{#snippet status({ Standing }: AppRow)}
  <Status word={Standing.Word} />
  {#if Standing.Word === 'running' && Standing.Cause}
    {const cause = $derived(readable(Standing.Cause))}
    <span class="warn toned" role="img" aria-label={cause} title={cause}><Icon icon={TriangleAlert} size={14} /></span>
  {/if}
{/snippet}

{#snippet address({ URLs, Source }: AppRow)}
  {#if URLs?.[0]}
    <ExternalLink href={URLs[0]} />
    {#if URLs.length > 1}+{URLs.length - 1}{/if}
  {:else}
    <span title={Source}>{Source}</span>
  {/if}
{/snippet}

{#snippet changed(app: AppRow)}<Time at={app.ChangeTime} />{/snippet}

<Table
  label="Apps"
  {rows}
  key={(app) => keyOf(app.Namespace, app.Name)}
  {sortBy}
  {empty}
  columns={[
    { title: 'Name', value: (app) => app.Name, cell: name },
    { title: 'Status', value: (app) => app.Standing.Word, cell: status, width: 136 },
    { title: 'Up', value: (app) => app.Running, text: up, width: 70 },
    { title: 'Address or source', cell: address, muted: true, wide: true },
    { title: 'With', text: parts, width: 190, muted: true, wide: true, hidden: brief || !rows.some(parts) },
    { title: 'Release', text: (app) => (app.Release ? `v${app.Release}` : none), width: 84, right: true, wide: true },
    {
      title: 'Changed',
      value: (app) => app.ChangeTime,
      cell: changed,
      width: 116,
      right: true,
      muted: true,
      wide: true,
      hidden: brief,
    },
  ]}
/>
