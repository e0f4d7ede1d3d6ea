<!-- @component Gives a PostgreSQL database the content of one on another server. -->
<script lang="ts">
  import type { TransferPlan as Plan } from '../../api/apps';
  import { path, put, url } from '../../api/client';
  import { dryRun } from '../../lib/dryrun';
  import Action from '../../ui/Action.svelte';
  import Button from '../../ui/Button.svelte';
  import Field from '../../ui/Field.svelte';
  import TransferPlan from './TransferPlan.svelte';
  import { verbatim } from './app';

  let { name, namespace }: { name: string; namespace: string } = $props();
  const blank = { URL: '', AsOwner: false, schemas: '', extensions: '' };
  let form = $state({ ...blank });
  const list = (text: string) => text.split(/[\s,]+/).filter(Boolean);
  const request = $derived({
    URL: form.URL,
    AsOwner: form.AsOwner,
    Exclude: { Schemas: list(form.schemas), Extensions: list(form.extensions) },
  });
  // A dry run sends the password to the URL's host, so a half-typed URL gets none.
  let checked = $state(false);
  const address = $derived(url(path`/v1/database/${name}/import`, { namespace }));
  const plan = dryRun<Plan>(() => checked && [address, request]);

  function setURL(text: string): void {
    checked = false;
    form.URL = text;
  }

  function reset(): void {
    checked = false;
    form = { ...blank };
  }

  async function start(): Promise<string> {
    await put(address, request);
    return `The import into ${name} has begun, and goes on without this page.`;
  }
</script>

<Action
  label="Import"
  kind="danger"
  small
  title="Import into {name}"
  ready={checked && plan.data !== undefined && !plan.stale}
  onclose={reset}
  run={start}
>
  <p>The present data is set aside. Stop what writes to the other server first.</p>
  <Field label="URL of the other database">
    <input class="mono" placeholder="postgres://USER:PASSWORD@HOST/DATABASE" {...verbatim} bind:value={() => form.URL, setURL} />
  </Field>
  <Field label="Schemas to leave out" hint="Such as the provider's own. Separate the names with spaces.">
    <input class="mono" {...verbatim} bind:value={form.schemas} />
  </Field>
  <Field label="Extensions to leave out">
    <input class="mono" {...verbatim} bind:value={form.extensions} />
  </Field>
  <Field label="Let the apps own tables with row-level security, which spares an owner" inline>
    <input type="checkbox" bind:checked={form.AsOwner} />
  </Field>
  {#if checked}
    <TransferPlan {plan} />
  {:else}
    <div><Button label="Check the connection" disabled={!form.URL} onclick={() => (checked = true)} /></div>
  {/if}
</Action>
