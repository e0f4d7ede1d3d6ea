<!-- @component Sets a variable, a secret, or all that a pasted .env file has. -->
<script lang="ts">
  import { ClipboardPaste, Pencil, Plus } from 'lucide';
  import type { App, EnvVariable } from '../../api/apps';
  import Action from '../../ui/Action.svelte';
  import type { Look } from '../../ui/Button.svelte';
  import Field from '../../ui/Field.svelte';
  import Notice from '../../ui/Notice.svelte';
  import ServiceChoice from './ServiceChoice.svelte';
  import { change, saveLabel, verbatim, type Owned } from './app';

  interface Props {
    app: App;
    kind: 'variable' | 'secret' | 'file';
    previews?: boolean;
    existing?: Owned<EnvVariable>;
  }

  let { app, kind, previews, existing }: Props = $props();
  let form = $state({ service: '', name: '', value: '', build: false });
  const looks = {
    variable: { label: 'Set a variable', icon: Plus },
    secret: { label: 'Set a secret', icon: Plus },
    file: { label: 'Paste a .env', icon: ClipboardPaste },
  };
  const look: Look = $derived(existing ? { label: `Change ${existing.Name}`, icon: Pencil, iconOnly: true } : looks[kind]);
  const isBuilt = $derived(previews || app.Waiting || app.Services?.some(({ Process }) => Process));

  function reset(): void {
    const { service = '', Name = '', Value = '', Build = false } = existing ?? {};
    form = { service, name: Name, value: Value, build: Build };
  }

  function save(): Promise<string> {
    const one = { [form.name.trim()]: form.value };
    const values = { variable: { Env: one }, secret: { Secrets: one }, file: { EnvFile: form.value } };
    return change(app, { ...values[kind], Service: form.service, Build: form.build, Previews: previews });
  }
</script>

<Action
  {...look}
  small
  opens={existing ? undefined : kind}
  confirm={previews ? 'Save' : saveLabel(app)}
  onopen={reset}
  onclose={reset}
  run={save}
>
  {#if kind === 'file'}
    <Field
      label="Text of the file"
      hint="One NAME=value on each line. Put single quotes around a value with $ or #. Other variables stay."
    >
      <textarea rows="9" required {...verbatim} bind:value={form.value}></textarea>
    </Field>
    <Notice>Ordinary settings stay readable, and all other values become secrets. You can change that for each one.</Notice>
  {:else}
    {#if !existing}<Field label="Name"><input class="mono" required {...verbatim} bind:value={form.name} /></Field>{/if}
    <Field
      label="Value"
      hint={kind === 'secret'
        ? 'It is stored encrypted, and this page does not show it.'
        : 'Whoever may see the app can read an ordinary setting. Any other value becomes a secret.'}
    >
      <textarea rows="3" required={kind === 'secret'} {...verbatim} bind:value={form.value}></textarea>
    </Field>
    {#if form.value !== form.value.trim()}
      <Notice tone="warn">The value begins or ends with a space or a line break, which the app gets too.</Notice>
    {/if}
  {/if}
  {#if isBuilt}
    <Field
      label="Also for the build"
      hint="It always gets names such as VITE_* and NEXT_PUBLIC_*, and a Dockerfile's ARGs."
      inline
    >
      <input type="checkbox" disabled={existing?.Build} bind:checked={form.build} />
    </Field>
  {/if}
  {#if previews}
    <Notice>Whoever can push a branch can read what previews get.</Notice>
  {:else}
    <ServiceChoice {app} shared bind:value={form.service} />
  {/if}
</Action>
