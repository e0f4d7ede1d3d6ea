<!-- @component The backups of the cluster. The address names the one whose volumes are shown. -->
<script lang="ts">
  import { History } from 'lucide';
  import type { Point, Run, SavedVolume } from '../../api/backups';
  import { bytes, count, duration } from '../../lib/format';
  import { router } from '../../lib/router.svelte';
  import Button from '../../ui/Button.svelte';
  import Card from '../../ui/Card.svelte';
  import Dialog from '../../ui/Dialog.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Facts from '../../ui/Facts.svelte';
  import Status from '../../ui/Status.svelte';
  import Table from '../../ui/Table.svelte';
  import VolumeLink from '../volumes/VolumeLink.svelte';
  import { sizeColumns } from './columns';
  import { stamp } from './state';

  let { runs, saved }: { runs: Run[]; saved: SavedVolume[] } = $props();
  const chosen = $derived(runs.find((run) => run.ID === router.param('run')));
  const took = (run: Run) => (run.Unfinished ? 'unfinished' : duration(Math.max(run.Ended - run.Started, 1e9)));

  /** volumesOf returns the backup of each volume that a restore of the run takes. A deleted volume may have left before it. */
  function volumesOf(run: Run): { volume: SavedVolume; point: Point }[] {
    return saved.flatMap((volume) => {
      const point = volume.Points?.find(({ RunID = '' }) => RunID <= run.ID);
      const hadLeft = volume.Deleted && point === volume.Points?.[0] && point?.RunID !== run.ID;
      return point && !hadLeft ? [{ volume, point }] : [];
    });
  }
</script>

{#snippet details(run: Run)}<Button label="Details" small onclick={() => router.setParams({ run: run.ID })} />{/snippet}
{#snippet volumes(run: Run)}
  {#if run.Failed > 0}
    <Status word="{run.Volumes - Math.max(run.Failed, run.Older ?? 0)} of {run.Volumes}" tone="warn" plain />
  {:else if run.Older}
    {run.Volumes - run.Older} of {run.Volumes}
  {:else}
    {run.Volumes}
  {/if}
{/snippet}

<Card title="History" flush>
  <Table
    label="Backups of the cluster"
    rows={runs}
    key={(run) => run.ID}
    columns={[
      { title: 'Time', value: (run) => run.Started, text: (run) => stamp(run.Started) },
      { title: 'Volumes', value: (run) => run.Volumes, cell: volumes, width: 84, right: true },
      { title: 'Took', value: (run) => run.Ended - run.Started, text: took, width: 100, right: true, wide: true },
      ...sizeColumns,
      { title: 'Details', cell: details, untitled: true, width: 92, right: true },
    ]}
  >
    {#snippet empty()}<Empty icon={History} title="No backup has been made yet" />{/snippet}
  </Table>
</Card>

{#if chosen}
  {const parts = $derived(volumesOf(chosen))}
  {const others = $derived(chosen.Volumes - parts.length)}
  <Dialog title="Backup of {stamp(chosen.Started)}" onclose={() => router.setParams({ run: '' })}>
    <div class="stack">
      <Facts
        facts={[
          ['ID', chosen.ID],
          ['Took', took(chosen)],
          ['Size', `${bytes(chosen.Size)}, with ${bytes(chosen.Stored)} newly stored`],
          ['Partial', chosen.Oldest ? `It has older data of ${count(chosen.Older ?? 0, 'volume')}` : undefined],
          ['Not saved', chosen.Failed > 0 && count(chosen.Failed, 'volume')],
        ]}
      />
      <div class="stack tight">
        <strong>The cluster's state{parts.length > 0 ? ', and these volumes' : ''}</strong>
        {#each parts as { volume, point } (volume.ID)}
          <div class="row">
            <span class="grow"><VolumeLink {volume} /></span>
            {#if point.RunID !== chosen.ID}<Status word="as of {stamp(point.At)}" tone="warn" plain />{/if}
            <span class="muted">{count(point.Files, 'file')}, {bytes(point.Size)}</span>
          </div>
        {/each}
        {#if others > 0}
          <p class="muted">And {count(others, 'volume')} without a backup, deleted since, or hidden from your token.</p>
        {/if}
      </div>
    </div>
  </Dialog>
{/if}
