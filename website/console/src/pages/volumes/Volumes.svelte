<script lang="ts">
  import { Database } from 'lucide';
  import { byNamespace, narrowed, type ListFilter } from '../../lib/filters';
  import { bytes, count, none, volumeName } from '../../lib/format';
  import { links } from '../../lib/links';
  import { query } from '../../lib/query.svelte';
  import Card from '../../ui/Card.svelte';
  import Code from '../../ui/Code.svelte';
  import Empty from '../../ui/Empty.svelte';
  import FilterBar from '../../ui/FilterBar.svelte';
  import Forbidden from '../../ui/Forbidden.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import NoMatch from '../../ui/NoMatch.svelte';
  import Page from '../../ui/Page.svelte';
  import Status from '../../ui/Status.svelte';
  import Table from '../../ui/Table.svelte';
  import Time from '../../ui/Time.svelte';
  import BackupAge from './BackupAge.svelte';
  import CopyAge from './CopyAge.svelte';
  import { csiReaders, hostReaders, isChanging, listVolumes, stateOf, type Volume } from './volume';
  import VolumeLink from './VolumeLink.svelte';

  const allowed = $derived(hostReaders().length + csiReaders().length > 0);
  const volumes = query(() => allowed && '/v1/volumes', {
    topics: ['CSIVolume', 'Node', 'Job'],
    load: listVolumes,
    busy: (all) => all.some(isChanging),
  });
  const filters: ListFilter<Volume>[] = [
    { param: 'kind', label: 'Kind', all: 'Any kind', of: (volume) => volume.kind },
    byNamespace,
  ];
  const all = $derived(volumes.data ?? []);
  const rows = $derived(narrowed(all, filters, (volume) => [volume.Name, volumeName(volume.Name), volume.ID, volume.place]));
</script>

{#snippet name(volume: Volume)}<VolumeLink {volume} />{/snippet}
{#snippet status(volume: Volume)}<Status {...stateOf(volume)} />{/snippet}
{#snippet backup({ host }: Volume)}<BackupAge {host} />{/snippet}
{#snippet standby({ host }: Volume)}
  <CopyAge at={host?.Standby?.At} problem={host?.Standby?.Problem} otherwise={host?.Standby ? 'copying' : none} />
{/snippet}
{#snippet created(volume: Volume)}<Time at={volume.CreateTime} />{/snippet}

<Page title="Volumes" lead="Data that outlasts the instances that use it.">
  {#if allowed}
    <FilterBar search="Search by name or location" {all} {filters} summary={count(rows.length, 'volume')} />
    <Card flush>
      <Loaded query={volumes} what="the volumes">
        <Table
          label="Volumes"
          {rows}
          key={(volume) => `${volume.kind} ${volume.Namespace} ${volume.ID} ${volume.Name} ${volume.host?.NodeID}`}
          sortBy="Name"
          columns={[
            { title: 'Name', value: (volume) => volume.Name, cell: name },
            { title: 'Status', value: (volume) => stateOf(volume).word, cell: status, width: 124 },
            { title: 'Kind', value: (volume) => volume.kind, width: 70, wide: true },
            { title: 'Location', value: (volume) => volume.place, wide: true },
            { title: 'Last backup', value: (volume) => volume.host?.LastBackup, cell: backup, width: 112 },
            {
              title: 'Standby',
              value: (volume) => volume.host?.Standby?.At,
              cell: standby,
              hidden: !all.some((volume) => volume.host?.Standby),
              width: 116,
              wide: true,
            },
            {
              title: 'Size',
              value: (volume) => volume.size,
              text: (volume) => bytes(volume.size || undefined),
              hidden: !all.some((volume) => volume.size),
              width: 100,
              right: true,
              wide: true,
            },
            {
              title: 'Created',
              value: (volume) => volume.CreateTime,
              cell: created,
              width: 130,
              right: true,
              muted: true,
              wide: true,
            },
          ]}
        >
          {#snippet empty()}
            {#if all.length > 0}
              <NoMatch noun="volume" />
            {:else}
              <Empty icon={Database} title="There are no volumes">
                <p>A <a href={links.manual('volumes')}>volume</a> is made when an app first asks for it.</p>
                <Code text="steppe run -d -v data:/data redis" />
              </Empty>
            {/if}
          {/snippet}
        </Table>
      </Loaded>
    </Card>
  {:else}
    <Forbidden what="the volumes" />
  {/if}
</Page>
