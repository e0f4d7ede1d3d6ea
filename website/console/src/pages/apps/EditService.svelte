<!-- @component Changes a service's image, size and release command. Its children lead to the files, for everything else. -->
<script lang="ts">
  import { Pencil } from 'lucide';
  import type { Snippet } from 'svelte';
  import type { Change, Service } from '../../api/apps';
  import Action from '../../ui/Action.svelte';
  import Field from '../../ui/Field.svelte';
  import NoBackup from './NoBackup.svelte';
  import ServiceChoice from './ServiceChoice.svelte';
  import { change, mainOf, type Shown } from './app';

  let { app, services, children }: Shown & { children: Snippet } = $props();
  const settings = { Image: 'image', Count: 'count', MemoryMB: 'memory', CPU: 'cpu', ReleaseCommand: 'release' } as const;
  const fields = Object.keys(settings) as (keyof typeof settings)[];
  let before = $state.raw<Service>();
  let form = $state<Change>({});
  let noBackup = $state(false);
  // Only these become settings, so the files go on deciding the rest.
  const edited = $derived(fields.filter((field) => (form[field] ?? '') !== (before?.[field] ?? '')));
  const isNeeded = (field: keyof typeof settings) => Boolean(before?.[field]) && !before?.Set?.includes(settings[field]);
  const plain = { spellcheck: false, autocapitalize: 'off' } as const;

  function choose(name?: string): void {
    before = services.find((service) => service.Name === name) ?? mainOf(services);
    form = { ...before };
    noBackup = false;
  }

  function save(): Promise<string> {
    const values = { ...form, Image: form.Image?.trim(), ReleaseCommand: form.ReleaseCommand?.trim() };
    const emptied = edited.filter((field) => (values[field] ?? '') === '');
    const set = edited.filter((field) => !emptied.includes(field)).map((field) => [field, values[field]]);
    const name = before?.Main ? undefined : before?.Name; // the main service's new image also goes to its workers
    return change(app, { ...Object.fromEntries(set), Service: name, Unset: emptied.map((field) => settings[field]) }, noBackup);
  }
</script>

<Action
  label="Edit"
  icon={Pencil}
  opens="edit"
  title="Edit {before?.Name}"
  confirm="Save and release"
  ready={edited.length > 0}
  onopen={choose}
  run={save}
>
  <ServiceChoice {services} bind:value={() => before?.Name ?? '', choose} />
  {#if before?.Image}<Field label="Image"><input required={isNeeded('Image')} {...plain} bind:value={form.Image} /></Field>{/if}
  <div class="columns" style:--column="110px">
    <Field label="Instances"><input type="number" min="0" required={isNeeded('Count')} bind:value={form.Count} /></Field>
    <Field label="Memory in MB">
      <input type="number" min={before?.MemoryMB && 1} required={isNeeded('MemoryMB')} bind:value={form.MemoryMB} />
    </Field>
    <Field label="CPU in MHz">
      <input type="number" min={before?.CPU && 1} required={isNeeded('CPU')} bind:value={form.CPU} />
    </Field>
  </div>
  <Field label="Release command" hint="It runs once before each new image, to migrate a database for example.">
    <input class="mono" required={isNeeded('ReleaseCommand')} {...plain} bind:value={form.ReleaseCommand} />
  </Field>
  {#if form.ReleaseCommand && edited.includes('Image')}<NoBackup bind:checked={noBackup} />{/if}
  {#if before?.Set?.length}
    <p class="small muted">Changed since it was deployed: {before.Set.join(', ')}. Empty a field to take that back.</p>
  {/if}
  <p class="muted">{@render children()}</p>
</Action>
