<!-- @component The volumes that backups include, and the deleted ones that can still be restored. -->
<script lang="ts">
  import { Database } from 'lucide';
  import type { BackupStatus, SavedVolume } from '../../api/backups';
  import { bytes } from '../../lib/format';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Status from '../../ui/Status.svelte';
  import Table from '../../ui/Table.svelte';
  import Time from '../../ui/Time.svelte';
  import VolumeLink from '../volumes/VolumeLink.svelte';
  import { standingOf } from './state';

  let { status, saved }: { status: BackupStatus; saved: SavedVolume[] } = $props();
  const included = $derived(new Set(status.Volumes.map((volume) => volume.ID)));
  const rows = $derived([
    ...status.Volumes,
    ...saved.filter((volume) => volume.Deleted && volume.Points && !included.has(volume.ID)),
  ]);
</script>

{#snippet name(volume: SavedVolume)}<VolumeLink {volume} />{/snippet}
{#snippet standing(volume: SavedVolume)}
  {const { word, tone } = $derived(standingOf(volume))}
  <Status {word} {tone} />
{/snippet}
{#snippet age(volume: SavedVolume)}<Time at={volume.Points?.[0]?.At} />{/snippet}

<Card title="Volumes" flush>
  <Table
    label="Volumes in backups"
    {rows}
    key={(volume) => volume.ID}
    sortBy="Name"
    columns={[
      { title: 'Name', value: (volume) => volume.Name, cell: name },
      { title: 'Status', value: (volume) => standingOf(volume).word, cell: standing, width: 132 },
      {
        title: 'Details',
        value: (volume) => standingOf(volume).detail,
        hidden: !rows.some((volume) => standingOf(volume).detail),
        muted: true,
        wide: true,
      },
      { title: 'Node', value: (volume) => volume.NodeName, width: 140, wide: true },
      {
        title: 'Size',
        value: (volume) => volume.Points?.[0]?.Size,
        text: (volume) => bytes(volume.Points?.[0]?.Size),
        width: 100,
        right: true,
        wide: true,
      },
      { title: 'Last backup', value: (volume) => volume.Points?.[0]?.At, cell: age, width: 104, right: true },
    ]}
  >
    {#snippet empty()}
      <Empty icon={Database} title={status.Hidden ? 'None that your token may see' : "Backups have only the cluster's state"} />
    {/snippet}
  </Table>
</Card>
