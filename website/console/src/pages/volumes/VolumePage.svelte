<script lang="ts">
  import type { SavedVolume } from '../../api/backups';
  import { ApiError, get, remove, url } from '../../api/client';
  import type { HostVolume, StoredVolume } from '../../api/volumes';
  import { count, sentence, volumeName } from '../../lib/format';
  import { links } from '../../lib/links';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Forbidden from '../../ui/Forbidden.svelte';
  import InNamespace from '../../ui/InNamespace.svelte';
  import Loaded from '../../ui/Loaded.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Page from '../../ui/Page.svelte';
  import Status from '../../ui/Status.svelte';
  import OperationList from '../operations/OperationList.svelte';
  import { isWorking } from '../backups/state';
  import BackupNews from './BackupNews.svelte';
  import DeleteAction from './DeleteAction.svelte';
  import MoveAction from './MoveAction.svelte';
  import MoveProgress from './MoveProgress.svelte';
  import Standby from './Standby.svelte';
  import {
    canMove,
    csiReaders,
    hostReaders,
    hostRoute,
    isChanging,
    isUnderWay,
    listVolumes,
    mayReadWhole,
    pageOf,
    routeOf,
    stateOf,
    type Volume,
  } from './volume';
  import VolumeBackups from './VolumeBackups.svelte';
  import VolumeDetails from './VolumeDetails.svelte';

  interface Found {
    /** A deleted volume has only saved, and a CSI volume never has it. */
    volume?: Volume;
    saved?: SavedVolume;
    /** earlier are the deleted volumes of the same name that have backups. */
    earlier: SavedVolume[];
  }

  let { id, namespace }: { id: string; namespace: string } = $props();

  async function load(address: string, signal: AbortSignal): Promise<Found> {
    const listed = (await listVolumes(address, signal)).find(
      (each) => each.ID === id && ['*', each.Namespace].includes(namespace),
    );
    const scope = { namespace: listed?.Namespace ?? namespace };
    const hasBackups = !listed?.csi && hostReaders().some((each) => ['*', each].includes(scope.namespace));
    const [whole, records] = await Promise.all([
      listed && mayReadWhole(listed) ? get<StoredVolume>(url(routeOf(listed), scope), { signal }) : undefined,
      hasBackups ? get<SavedVolume[]>(url('/v1/backup/volumes', { ...scope, volume: listed?.Name ?? id }), { signal }) : [],
    ]);
    const saved = records.find((record) => record.ID === id);
    if (!listed && !saved) {
      throw new ApiError(404, `There is no volume ${id}. It may have been deleted.`);
    }
    return {
      volume: listed && { ...listed, Allocations: whole?.Allocations },
      saved,
      earlier: records.filter((record) => record !== saved && record.Deleted && record.Points),
    };
  }

  const allowed = $derived(hostReaders().length + csiReaders().length > 0);
  const found = query(() => allowed && '/v1/volumes', {
    topics: ['CSIVolume', 'Node', 'Allocation'],
    load,
    busy: ({ volume, saved }) => Boolean((volume && isChanging(volume)) || (saved && isWorking(saved))),
  });
  const volume = $derived(found.data?.volume);
  const host = $derived(volume?.host);
  const named = $derived(volume ?? found.data?.saved);
  const mayMove = $derived(host !== undefined && canMove(host) && session.may(host.Namespace, 'host-volume-create'));
  const problems = $derived([
    volume?.csi?.Problem,
    ...(volume?.csi?.Attachments ?? []).map((each) => each.Problem && `on ${each.NodeName}: ${each.Problem}`),
  ]);

  async function cancelMove(moving: HostVolume): Promise<string> {
    await remove(hostRoute(moving, 'move'));
    return `${moving.Name} stays on ${moving.NodeName}.`;
  }
</script>

<Page title={volumeName(named?.Name ?? 'Volume')} trail={[{ label: 'Volumes', href: links.volumes() }]}>
  {#snippet badges()}
    {#if volume}<Status {...stateOf(volume)} />{:else if named}<Status word="deleted" />{/if}
    <InNamespace namespace={named?.Namespace} />
  {/snippet}
  {#snippet actions()}
    {#if host?.State === 'ready' && mayMove && !host.Closed && !isUnderWay(host.Move)}<MoveAction {host} />{/if}
    {#if volume && session.may(volume.Namespace, host ? 'host-volume-delete' : 'csi-write-volume')}<DeleteAction {volume} />{/if}
  {/snippet}

  {#if allowed}
    <Loaded query={found} what="this volume">
      {#snippet children({ saved, earlier })}
        {#each problems as problem, i (i)}
          {#if problem}<Notice tone="warn">{sentence(problem)}</Notice>{/if}
        {/each}
        {#if !volume}
          <Notice title="This volume was deleted">It can be restored for as long as its backups are kept.</Notice>
        {/if}
        {#if host?.Problem}
          <Notice tone="bad" title="Its data is gone">{sentence(host.Problem)}</Notice>
        {:else if host?.State === 'unavailable' && !host.Closed}
          <Notice tone="warn" title="This volume is unavailable">
            Its node {host.NodeName} is not ready, or its deletion has not ended.
            {#if host.Standby?.At}
              If the node is lost, promote the standby.
            {:else if saved?.Points}
              If the node is lost, restore a backup on another one.
            {/if}
          </Notice>
        {/if}
        {#if saved}<BackupNews {saved} {host} />{/if}
        {#if host?.Move && host.Move.Phase !== 'done'}
          <Card title={isUnderWay(host.Move) ? 'Move in progress' : 'Last move'}>
            {#snippet actions()}
              {#if mayMove && isUnderWay(host.Move)}<Action label="Cancel move" small run={() => cancelMove(host)} />{/if}
            {/snippet}
            <MoveProgress name={host.Name} move={host.Move} />
          </Card>
        {/if}
        {#if volume}
          <div class="columns" style:--column="400px">
            <VolumeDetails {volume} />
            {#if host && canMove(host)}<Standby {host} />{/if}
          </div>
        {/if}
        {#if host}<OperationList namespace={host.Namespace} most={3} about={[host.Name]} />{/if}
        {#if saved}<VolumeBackups {saved} host={host && { ...host, Allocations: volume?.Allocations }} />{/if}
        {#each earlier as record (record.ID)}
          <Notice>
            <p>
              <a href={pageOf(record)}>A deleted volume of the same name</a> on {record.NodeName} has {count(
                record.Points?.length ?? 0,
                'backup',
              )}.
            </p>
          </Notice>
        {/each}
      {/snippet}
    </Loaded>
  {:else}
    <Forbidden what="the volumes" />
  {/if}
</Page>
