<!-- @component Restores all data of an app from one backup. volumes are the names of those that hold it. -->
<script lang="ts">
  import { History } from 'lucide';
  import { appURL, type App } from '../../api/apps';
  import { restorable, type AppRestorePlan, type SavedVolume } from '../../api/backups';
  import { put, url } from '../../api/client';
  import { dryRun } from '../../lib/dryrun';
  import { bytes, readable, sentence } from '../../lib/format';
  import { query } from '../../lib/query.svelte';
  import Action from '../../ui/Action.svelte';
  import Choice from '../../ui/Choice.svelte';
  import DryRun from '../../ui/DryRun.svelte';
  import Field from '../../ui/Field.svelte';
  import Notice from '../../ui/Notice.svelte';
  import { stamp } from '../backups/state';
  import RestoreWarnings from '../volumes/RestoreWarnings.svelte';
  import { sourceOf } from '../volumes/volume';

  let { app, volumes }: { app: App; volumes: string[] } = $props();
  const blank = () => ({ PointID: '', KeepRelease: false, Shared: false, Keep: [] as string[] });
  let asking = $state(false);
  let request = $state(blank());
  const address = $derived(appURL(app, 'restore'));
  const plan = dryRun<AppRestorePlan>(() => asking && [address, request]);
  const saved = query<SavedVolume[]>(() => asking && url('/v1/backup/volumes', { namespace: app.Namespace }));
  const parts = $derived([...new Map(volumes.map((name) => [sourceOf(name), name])).values()]);
  const backups = $derived.by(() => {
    const own = (saved.data ?? []).filter(({ Name }) => parts.some((name) => sourceOf(name) === sourceOf(Name)));
    const points = own.flatMap(restorable).filter(({ RunID }) => RunID);
    return [...new Map(points.map((point) => [point.RunID, point])).values()].sort((a, b) => b.At - a.At);
  });

  function labelOf(volume: string): string {
    const database = app.Databases?.find(({ Volume }) => Volume === volume);
    const mount = app.Services?.flatMap(({ Volumes }) => Volumes ?? []).find(({ Name }) => sourceOf(Name) === sourceOf(volume));
    return database ? `the database ${database.Name}` : `the volume ${mount?.Path || readable(volume)}`;
  }

  function begin(): void {
    request = blank();
    asking = true;
  }

  async function restore(): Promise<string> {
    await put(address, { ...request, Expect: plan.data?.Expect });
    return `The restore of ${app.Name} has begun, and goes on without this page.`;
  }
</script>

<Action
  label="Restore the app"
  icon={History}
  small
  opens="restore"
  title="Restore {app.Name}?"
  confirm="Restore"
  ready={plan.data !== undefined && !plan.stale}
  onopen={begin}
  onclose={() => (asking = false)}
  run={restore}
>
  <Field label="Backup">
    <select bind:value={request.PointID}>
      <option value="">The newest that has all of its data</option>
      {#each backups as { RunID, At } (RunID)}<option value={RunID}>{stamp(At)}</option>{/each}
    </select>
  </Field>
  <div class="stack tight">
    <Field label="Leave the code and variables as they are" inline>
      <input type="checkbox" bind:checked={request.KeepRelease} />
    </Field>
    {#each parts.length > 1 ? parts : [] as name (name)}
      <Choice label="Leave {labelOf(name)} as it is" value={name} bind:chosen={request.Keep} />
    {/each}
    {#if request.Shared || plan.error?.status === 409}
      <Field label="Also restore data that other apps use" inline><input type="checkbox" bind:checked={request.Shared} /></Field>
    {/if}
  </div>
  <DryRun query={plan}>
    {#snippet children({ At, Volumes, Release, Notes = [], Warnings = [] })}
      <Notice tone="warn" title="{app.Name} goes back to {stamp(At)}">
        {#each Volumes as { Volume, Restore } (Volume.ID)}
          <p>{sentence(labelOf(Volume.Name))} is restored on {Volume.NodeName}, with {bytes(Restore.Point.Size)}.</p>
        {/each}
        {#each Notes as note, i (i)}<p>{sentence(readable(note))}</p>{/each}
        <p>{Release ? '' : 'It stops for the swap, and starts again.'} The present data is set aside for 30 days.</p>
      </Notice>
      {#each Volumes as each (each.Volume.ID)}<RestoreWarnings plan={each} />{/each}
      {#each Warnings as warning, i (i)}<Notice tone="warn">{sentence(readable(warning))}</Notice>{/each}
    {/snippet}
  </DryRun>
</Action>
