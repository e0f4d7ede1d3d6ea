<!-- @component The backups of a host volume, which may have been deleted. -->
<script lang="ts">
  import { Archive } from 'lucide';
  import { restorable, type Point, type SavedVolume } from '../../api/backups';
  import { put, url } from '../../api/client';
  import type { HostVolume } from '../../api/volumes';
  import { whole } from '../../lib/format';
  import { links } from '../../lib/links';
  import { query } from '../../lib/query.svelte';
  import { session, type Permissions } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Status from '../../ui/Status.svelte';
  import Table from '../../ui/Table.svelte';
  import Time from '../../ui/Time.svelte';
  import { sizeColumns } from '../backups/columns';
  import { pause, stamp } from '../backups/state';
  import RestoreAction from './RestoreAction.svelte';
  import { isBackedUp, mayChangePolicy, mayOwnPath, mayReplaceData } from './volume';

  let { saved, host }: { saved: SavedVolume; host: HostVolume | undefined } = $props();
  const namespace = $derived(saved.Namespace);
  const isLeftOut = $derived(host !== undefined && !isBackedUp(host));
  const mayCreate = $derived(session.may(namespace, 'host-volume-create'));
  // A copy under a new name is only for those who may mount the original.
  const rights = query<Permissions>(() => mayCreate && !session.management && url('/v1/acl/permissions', { volume: saved.Name }));
  const may = $derived({
    replace: host ? mayReplaceData(host) : mayCreate,
    copy: session.management || Boolean(rights.data?.HostVolume?.length),
  });

  async function include(Exclude: boolean): Promise<string> {
    await put(url('/v1/backup/include', { namespace }), { Volume: saved.ID, Exclude });
    return Exclude ? `Backups leave out ${saved.Name}.` : `The next backup includes ${saved.Name}.`;
  }
</script>

{#snippet age(point: Point)}<Time at={point.At} />{/snippet}
{#snippet restore(point: Point)}<RestoreAction {saved} {point} {host} {may} />{/snippet}

<Card title="Backups" flush>
  {#snippet actions()}
    {#if isLeftOut}<Status word="not covered" tone="warn" />{/if}
    {#if host && mayChangePolicy(host) && mayOwnPath(host)}
      {#if isLeftOut}
        <Action label="Include" small run={() => include(false)} />
      {:else}
        <Action label="Leave out" small title="Leave {saved.Name} out of backups?" run={() => include(true)}>
          <p>No more backups are made of it, and those that it has expire with time.</p>
        </Action>
      {/if}
    {/if}
  {/snippet}
  <Table
    label="Backups of the volume"
    rows={restorable(saved)}
    key={(point) => point.ID}
    columns={[
      {
        title: 'Time',
        value: (point) => point.At,
        text: (point) => stamp(point.At) + (point.Local ? ', only on its own machine' : ''),
      },
      { title: 'Age', value: (point) => -point.At, cell: age, width: 130, wide: true },
      { title: 'Files', value: (point) => point.Files, text: (point) => whole(point.Files), width: 100, right: true, wide: true },
      {
        title: 'Pause',
        value: (point) => point.Paused ?? 0,
        text: (point) => pause(point.Paused),
        width: 90,
        right: true,
        wide: true,
      },
      ...sizeColumns,
      { title: 'Actions', cell: restore, hidden: !may.replace && !may.copy, untitled: true, width: 110, right: true },
    ]}
  >
    {#snippet empty()}
      <Empty icon={Archive} title="It has no backup">
        {#if !isLeftOut}
          <p>
            The cluster's next backup includes it, if
            <a href={session.mayOn('Operator', 'read') ? '/ui/backups' : links.manual('backups')}>backups</a> are set up.
          </p>
        {/if}
      </Empty>
    {/snippet}
  </Table>
</Card>
