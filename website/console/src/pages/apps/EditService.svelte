<!-- @component Changes how one process runs. -->
<script lang="ts">
  import { Pencil } from 'lucide';
  import type { App, Change, Service } from '../../api/apps';
  import { second } from '../../lib/durations';
  import { shortImage } from '../../lib/format';
  import Action from '../../ui/Action.svelte';
  import Field from '../../ui/Field.svelte';
  import NoBackup from './NoBackup.svelte';
  import { change, mainOf, nameOf, saveLabel, verbatim } from './app';

  let { app, service }: { app: App; service: Service } = $props();
  const settings = {
    Image: 'image',
    Start: 'start',
    ReleaseCommand: 'release',
    Health: 'health',
    Port: 'port',
    Count: 'count',
    MemoryMB: 'memory',
    CPU: 'cpu',
    CPULimit: 'cpu-limit',
    StopTimeout: 'stop-timeout',
  } as const;
  type Name = keyof typeof settings;
  const fields = Object.keys(settings) as Name[];
  let before = $state.raw<Change>({});
  let form = $state<Change>({});
  let noBackup = $state(false);
  // Only these become settings, so the source goes on deciding the rest.
  const edited = $derived(fields.filter((field) => (form[field] ?? '') !== (before[field] ?? '')));
  // The settings of a build are variables.
  const buildLabels = {
    STEPPE_BUILD_COMMAND: 'Build command',
    STEPPE_BUILD_OUTPUT: 'Directory of a static site',
    STEPPE_BUILDER: 'Builder image, for buildpacks',
  };
  let build = $state<Record<string, string>>({});
  const stored = (name: string) => service.Variables?.find((variable) => variable.Name === name)?.Value ?? '';
  const rebuilt = $derived(Object.entries(build).filter(([name, value]) => value !== stored(name)));
  const isSet = (field: Name) => service.Set?.includes(settings[field]);
  const isNeeded = (field: Name) => Boolean(before[field]) && !isSet(field);

  function reset(): void {
    const shown = {
      ...service,
      Image: shortImage(service.Image),
      StopTimeout: service.StopTimeout && service.StopTimeout / second,
    };
    before = Object.fromEntries(fields.filter((field) => !app.Waiting || isSet(field)).map((field) => [field, shown[field]]));
    form = { ...before };
    build = Object.fromEntries(Object.keys(buildLabels).map((name) => [name, stored(name)]));
    noBackup = false;
  }

  function valueOf(field: Name): string | number {
    const value = form[field] ?? '';
    if (typeof value === 'string') {
      return value.trim();
    }
    return field === 'StopTimeout' ? Math.round(value * second) : value;
  }

  function save(): Promise<string> {
    const set = edited.filter((field) => valueOf(field) !== '').map((field) => [field, valueOf(field)]);
    const Unset = edited.filter((field) => valueOf(field) === '').map((field) => settings[field]);
    const name = service.Main ? undefined : service.Name; // the main service's new image also goes to its workers
    const Env = Object.fromEntries(rebuilt.filter(([, value]) => value));
    const UnsetEnv = rebuilt.filter(([, value]) => !value).map(([variable]) => variable);
    return change(app, { ...Object.fromEntries(set), Service: name, Unset, Env, UnsetEnv }, noBackup);
  }
</script>

{#snippet text(field: 'Image' | 'Start' | 'ReleaseCommand' | 'Health', placeholder = '')}
  <input class="mono" {placeholder} required={isNeeded(field)} {...verbatim} bind:value={form[field]} />
{/snippet}

{#snippet number(field: 'Port' | 'Count' | 'MemoryMB' | 'CPU' | 'CPULimit' | 'StopTimeout', least = 1)}
  <input
    type="number"
    min={Math.min(least, before[field] ?? least)}
    step={field === 'StopTimeout' || field === 'CPULimit' ? 'any' : 1}
    required={isNeeded(field)}
    bind:value={form[field]}
  />
{/snippet}

<Action
  label="Edit"
  icon={Pencil}
  small
  opens={service.Name === mainOf(app)?.Name ? 'edit' : undefined}
  title="Edit {nameOf(service)}"
  confirm={saveLabel(app)}
  ready={edited.length + rebuilt.length > 0}
  onopen={reset}
  run={save}
>
  {#if before.Image && (!service.Process || isSet('Image'))}<Field label="Image">{@render text('Image')}</Field>{/if}
  <Field label="Start command">{@render text('Start', 'That of its source')}</Field>
  <Field label="Release command" hint="It runs once before new code starts, to migrate a database for example.">
    {@render text('ReleaseCommand')}
  </Field>
  <Field label="Health path" hint="An instance gets requests once this answers, such as /up.">{@render text('Health')}</Field>
  {#if service.Main && (service.Process || app.Waiting)}
    {#each Object.entries(buildLabels) as [name, label] (name)}
      <Field {label}><input class="mono" placeholder="Only without a Dockerfile" {...verbatim} bind:value={build[name]} /></Field>
    {/each}
  {/if}
  <div class="columns" style:--column="120px">
    <Field label="Instances">{@render number('Count', 0)}</Field>
    <Field label="Memory in MB">{@render number('MemoryMB')}</Field>
    <Field label="CPU in MHz">{@render number('CPU')}</Field>
    <Field label="Most cores">{@render number('CPULimit', 0.01)}</Field>
    <Field label="Port">{@render number('Port')}</Field>
    <Field label="Seconds to stop">{@render number('StopTimeout')}</Field>
  </div>
  {#if form.ReleaseCommand && edited.includes('Image')}<NoBackup bind:checked={noBackup} />{/if}
  {#if service.Set?.length}
    <p class="small muted">Set by you: {service.Set.join(', ')}. Empty a field to take that back.</p>
  {/if}
</Action>
