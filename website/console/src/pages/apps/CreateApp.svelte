<!-- @component Makes an app that has no release yet, so that it can get its settings first. -->
<script lang="ts">
  import { appURL } from '../../api/apps';
  import { put } from '../../api/client';
  import { links } from '../../lib/links';
  import { router } from '../../lib/router.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Field from '../../ui/Field.svelte';
  import { verbatim } from './app';

  const allowed = $derived(session.namespaces('submit-job'));
  let form = $state({ Name: '', Namespace: '' });

  function reset(): void {
    form = {
      Name: '',
      Namespace: [router.param('namespace'), 'default', ...allowed].find((name) => allowed.includes(name)) ?? '',
    };
  }

  async function create(): Promise<string> {
    const app = { ...form, Name: form.Name.trim() };
    await put(appURL(app));
    router.go(links.app(app.Namespace, app.Name));
    return `Created ${app.Name}.`;
  }
</script>

{#if allowed.length > 0}
  <Action label="Create an app" opens="create" confirm="Create" onopen={reset} run={create}>
    <p>Nothing runs yet. Give it its variables, a database or a volume, and then deploy your code.</p>
    <Field label="Name" hint="Lower-case letters, digits and hyphens.">
      <input required {...verbatim} bind:value={form.Name} />
    </Field>
    {#if allowed.length > 1}
      <Field label="Namespace">
        <select bind:value={form.Namespace}>
          {#each allowed as name (name)}<option>{name}</option>{/each}
        </select>
      </Field>
    {/if}
  </Action>
{/if}
