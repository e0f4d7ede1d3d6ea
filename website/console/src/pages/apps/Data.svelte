<!-- @component An application's databases and volumes, with their backups. -->
<script lang="ts">
  import { Plus } from 'lucide';
  import type { Database, Result } from '../../api/apps';
  import { path, put, url } from '../../api/client';
  import { sentence } from '../../lib/format';
  import { links } from '../../lib/links';
  import { query } from '../../lib/query.svelte';
  import Action from '../../ui/Action.svelte';
  import Button from '../../ui/Button.svelte';
  import Card from '../../ui/Card.svelte';
  import Field from '../../ui/Field.svelte';
  import Notice from '../../ui/Notice.svelte';
  import OperationList from '../operations/OperationList.svelte';
  import BackupAge from '../volumes/BackupAge.svelte';
  import { hostVolumes, pageOf } from '../volumes/volume';
  import DeleteDatabase from './DeleteDatabase.svelte';
  import NewPassword from './NewPassword.svelte';
  import RestoreDump from './RestoreDump.svelte';
  import NoBackup from './NoBackup.svelte';
  import ServiceChoice from './ServiceChoice.svelte';
  import { choicesOf, mayChange, reported, type Shown } from './app';

  let { app, services }: Shown = $props();
  const blank = { engine: 'postgres', name: '', existing: '', image: '', memoryMB: undefined, sizeMB: undefined };
  let form = $state({ ...blank, service: '' });
  let noBackup = $state(false);
  const engines = { postgres: 'PostgreSQL', mariadb: 'MariaDB', valkey: 'Valkey (like Redis)' };
  const volumes = hostVolumes();
  const choices = $derived(choicesOf({ app, services }));
  const scope = $derived({ namespace: app.Namespace });
  const databases = query<Database[]>(() => url('/v1/databases', scope));
  // A database is an application of its own.
  const shown = $derived([...(app.Databases ?? []), ...(databases.data ?? []).filter(({ Name }) => Name === app.Name)]);
  const others = $derived(
    (databases.data ?? []).filter(({ Name }) => Name !== app.Name && !app.Databases?.some((own) => own.Name === Name)),
  );
  const mounts = $derived([
    ...services.flatMap((service) =>
      (service.Volumes ?? []).map(({ Name, Path }) => ({ Name, use: `${Path} in ${service.Name}` })),
    ),
    ...(app.Databases ?? []).map(({ Name, Volume }) => ({ Name: Volume, use: `The data of ${Name}` })),
  ]);

  /** stored also finds the volumes that each instance has for itself. */
  function stored(name: string) {
    return (volumes.data ?? []).filter(
      (each) => each.Namespace === app.Namespace && (each.Name === name || each.Name.startsWith(`${name}[`)),
    );
  }

  function reset(): void {
    noBackup = false;
    form = { ...blank, service: choices.length > 1 ? '' : (choices[0]?.Name ?? '') };
  }

  async function add(): Promise<string> {
    const For = form.service ? `${app.Name}/${form.service}` : app.Name;
    if (form.existing) {
      return attach(form.existing, { For });
    }
    const { engine, name, image, memoryMB, sizeMB } = form;
    const body = { Engine: engine, Name: name.trim(), Image: image.trim(), MemoryMB: memoryMB, SizeMB: sizeMB, For };
    return reported(await put<Result>(url('/v1/databases', scope), body, { noBackup }));
  }

  async function attach(name: string, body: { For: string; Detach?: boolean }): Promise<string> {
    return reported(await put<Result>(url(path`/v1/database/${name}/apps`, scope), body, { noBackup }));
  }
</script>

<Card title="Databases" flush>
  {#snippet actions()}
    {#if mayChange(app)}
      <Action
        label="Add a database"
        icon={Plus}
        small
        opens="database"
        confirm={form.existing ? 'Attach' : 'Create'}
        onopen={reset}
        run={add}
      >
        {#if others.length > 0}
          <Field label="Database">
            <select bind:value={form.existing}>
              <option value="">A new one</option>
              {#each others as { Name } (Name)}<option value={Name}>{Name}</option>{/each}
            </select>
          </Field>
        {/if}
        {#if !form.existing}
          <Field
            label="Kind"
            hint="Its address and password arrive as {form.engine === 'valkey' ? 'REDIS_URL' : 'DATABASE_URL'}."
          >
            <select bind:value={form.engine}>
              {#each Object.entries(engines) as [value, label] (value)}<option {value}>{label}</option>{/each}
            </select>
          </Field>
          <Field label="Name"><input placeholder="After the application" spellcheck="false" bind:value={form.name} /></Field>
          <Field label="Image" hint="One that works like the official image, such as pgvector/pgvector:pg17.">
            <input placeholder="The official one" spellcheck="false" bind:value={form.image} />
          </Field>
          <Field label="Memory in MB">
            <input type="number" min="1" placeholder={form.engine === 'valkey' ? '256' : '512'} bind:value={form.memoryMB} />
          </Field>
          <Field label="Size in MB" hint="A volume with a size commits about half as fast.">
            <input type="number" min="1" placeholder="No limit" bind:value={form.sizeMB} />
          </Field>
        {/if}
        <ServiceChoice services={choices} shared bind:value={form.service} />
        {#if choices.some((service) => service.ReleaseCommand)}<NoBackup bind:checked={noBackup} />{/if}
      </Action>
    {/if}
  {/snippet}
  <ul class="list">
    {#each shown as { Name, Engine, Version, Apps, Warnings } (Name)}
      <li class="stack tight">
        <div class="row">
          <a href={links.job(app.Namespace, Name)}>{Name}</a>
          <span class="grow muted">{Engine} {Version}</span>
          {#if mayChange(app)}<NewPassword name={Name} namespace={app.Namespace} />{/if}
          <RestoreDump namespace={app.Namespace} name={Name} engine={Engine} />
          {#if mayChange(app) && Name !== app.Name}
            <Action
              label="Detach"
              kind="danger"
              small
              title="Detach {Name}?"
              onopen={reset}
              run={() => attach(Name, { For: app.Name, Detach: true })}
            >
              <p>{app.Name} can no longer connect to it. The database runs on, and keeps its data.</p>
            </Action>
          {/if}
          {#if mayChange(app) && Engine}<DeleteDatabase name={Name} namespace={app.Namespace} users={Apps ?? []} />{/if}
        </div>
        {#each Warnings ?? [] as warning, i (i)}<Notice tone="warn">{sentence(warning)}</Notice>{/each}
      </li>
    {:else}
      <li class="muted">None is attached. A database that you add here outlives the application.</li>
    {/each}
  </ul>
</Card>

<OperationList namespace={app.Namespace} most={3} about={[app.Name, ...mounts.map(({ Name }) => Name)]} />

<Card title="Volumes" flush>
  <ul class="list">
    {#each mounts as { Name, use }, i (i)}
      <li class="stack tight">
        <div class="row"><a href={links.volumes(Name)}>{Name}</a><span class="muted">{use}</span></div>
        {#each stored(Name) as host (host.ID)}
          <div class="row">
            <span class="grow">On {host.NodeName}. Last backup: <BackupAge {host} /></span>
            <Button label="Backups and restore" small href={pageOf(host)} />
          </div>
        {/each}
      </li>
    {:else}
      <li class="muted">It has no volume, so its files last only as long as each instance.</li>
    {/each}
  </ul>
</Card>
