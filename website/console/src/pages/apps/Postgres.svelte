<!-- @component What only a PostgreSQL database has: a replica, restores to a time, upgrades and imports. -->
<script lang="ts">
  import type { Database } from '../../api/apps';
  import { path, put, url } from '../../api/client';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Facts from '../../ui/Facts.svelte';
  import { stamp } from '../backups/state';
  import ImportDatabase from './ImportDatabase.svelte';
  import ReplicaActions from './ReplicaActions.svelte';
  import RestoreTime from './RestoreTime.svelte';
  import UpgradeDatabase from './UpgradeDatabase.svelte';

  let { database, namespace, changes }: { database: Database; namespace: string; changes: boolean } = $props();
  const { Name: name, Windows, Check, Replication: pair } = $derived(database);
  const following = $derived(pair?.Asynchronous ? 'asynchronous' : 'in sync');
  const takeover = $derived(pair?.Takeover);

  async function verify(): Promise<string> {
    await put(url(path`/v1/database/${name}/verify`, { namespace }));
    return `The trial restore of ${name} has begun.`;
  }
</script>

<Facts
  facts={[
    ['Primary', pair?.Primary],
    ['Replica', pair ? `${pair.Replica || 'None yet'}, ${pair.InSync ? following : 'cannot take over'}` : 'None'],
    [
      'Last takeover',
      takeover && `${stamp(takeover.At)}, from ${takeover.From} to ${takeover.To}: ${takeover.Cause ?? 'planned'}`,
    ],
    ['Restorable', Windows?.map(({ From, To }) => `${stamp(From)} to ${stamp(To)}`).join(', and ')],
    ['Last trial restore', Check && `${stamp(Check.At)}, ${Check.Problem ? 'failed' : 'passed'}`],
  ]}
/>
{#if changes}
  <div class="row">
    <ReplicaActions {name} {namespace} {pair} />
    {#if Windows && session.may(namespace, 'host-volume-create')}
      <RestoreTime {name} {namespace} />
      <Action label="Try a restore" small run={verify} />
    {/if}
    {#if session.may(namespace, 'alloc-exec')}
      <UpgradeDatabase {name} {namespace} />
      <ImportDatabase {name} {namespace} />
    {/if}
  </div>
{/if}
