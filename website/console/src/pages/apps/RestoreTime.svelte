<!-- @component Restores a PostgreSQL database to a time, or to just before a release. -->
<script lang="ts">
  import type { TimeRestorePlan } from '../../api/apps';
  import { path, put, url } from '../../api/client';
  import { dryRun } from '../../lib/dryrun';
  import { sentence } from '../../lib/format';
  import Action from '../../ui/Action.svelte';
  import DryRun from '../../ui/DryRun.svelte';
  import Field from '../../ui/Field.svelte';
  import Notice from '../../ui/Notice.svelte';
  import { stamp } from '../backups/state';
  import { verbatim } from './app';

  let { name, namespace }: { name: string; namespace: string } = $props();
  const blank = { time: '', release: '', name: '', replace: false };
  let form = $state({ ...blank });
  const address = $derived(url(path`/v1/database/${name}/restore-at`, { namespace }));
  const request = $derived({
    ...(form.release ? { Before: form.release.trim() } : { At: new Date(form.time).getTime() * 1e6 }),
    ...(form.replace ? { Replace: true } : { Name: form.name.trim() }),
  });
  const chosen = $derived(form.time !== '' || form.release !== '');
  const plan = dryRun<TimeRestorePlan>(() => chosen && [address, request]);

  async function restore(): Promise<string> {
    const { Name } = await put<TimeRestorePlan>(address, request);
    return `The restore into ${Name} has begun, and goes on without this page.`;
  }
</script>

<Action
  label="Restore to a time"
  small
  title="Restore {name} to a time"
  confirm={form.replace ? 'Replace the data' : 'Restore'}
  ready={chosen && plan.data !== undefined && !plan.stale}
  onclose={() => (form = { ...blank })}
  run={restore}
>
  <Field label="Time" hint="In this browser's time zone.">
    <input type="datetime-local" step="1" disabled={form.release !== ''} bind:value={form.time} />
  </Field>
  <Field label="Or just before the release"><input placeholder="v12" {...verbatim} bind:value={form.release} /></Field>
  <Field label="Replace the data of {name}" inline><input type="checkbox" bind:checked={form.replace} /></Field>
  {#if !form.replace}
    <Field label="Name of the new database"><input placeholder="After the time" {...verbatim} bind:value={form.name} /></Field>
  {/if}
  {#if chosen}
    <DryRun query={plan}>
      {#snippet children({ Name, At, Warnings })}
        <p>
          {Name} gets what was committed by {stamp(At)}.
          {form.replace ? 'It stops meanwhile, and its present data is set aside.' : `${name} stays as it is.`}
        </p>
        {#each Warnings ?? [] as warning, i (i)}<Notice tone="warn">{sentence(warning)}</Notice>{/each}
      {/snippet}
    </DryRun>
  {/if}
</Action>
