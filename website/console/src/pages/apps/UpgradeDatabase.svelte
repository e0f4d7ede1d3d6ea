<!-- @component Moves a PostgreSQL database and its apps to a newer version. -->
<script lang="ts">
  import type { TransferPlan as Plan } from '../../api/apps';
  import { path, put, url } from '../../api/client';
  import { dryRun } from '../../lib/dryrun';
  import Action from '../../ui/Action.svelte';
  import Field from '../../ui/Field.svelte';
  import TransferPlan from './TransferPlan.svelte';
  import { verbatim } from './app';

  let { name, namespace }: { name: string; namespace: string } = $props();
  const blank = { Version: '', Image: '', Name: '' };
  let request = $state({ ...blank });
  const address = $derived(url(path`/v1/database/${name}/upgrade`, { namespace }));
  const chosen = $derived(request.Version !== '' || request.Image !== '');
  const plan = dryRun<Plan>(() => chosen && [address, request]);

  async function upgrade(): Promise<string> {
    await put(address, request);
    return `The upgrade of ${name} has begun, and goes on without this page.`;
  }
</script>

<Action
  label="Upgrade"
  small
  title="Upgrade {name}"
  ready={chosen && plan.data !== undefined && !plan.stale}
  onclose={() => (request = { ...blank })}
  run={upgrade}
>
  <p>A new database gets the data and the apps. {name} is closed, and kept.</p>
  <Field label="Version"><input placeholder="18" inputmode="numeric" bind:value={request.Version} /></Field>
  <Field label="Image"><input placeholder="The official one" {...verbatim} bind:value={request.Image} /></Field>
  <Field label="Name of the new database">
    <input placeholder="After the version" {...verbatim} bind:value={request.Name} />
  </Field>
  {#if chosen}<TransferPlan {plan} />{/if}
</Action>
