<!-- @component An app's databases. copies shows where a volume is, and its last backup. -->
<script lang="ts">
  import { Plus } from 'lucide';
  import type { Snippet } from 'svelte';
  import type { AppStatus, Database, Result } from '../../api/apps';
  import { path, put, url } from '../../api/client';
  import { sentence } from '../../lib/format';
  import { links } from '../../lib/links';
  import { query } from '../../lib/query.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Download from '../../ui/Download.svelte';
  import Field from '../../ui/Field.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Status from '../../ui/Status.svelte';
  import DeleteDatabase from './DeleteDatabase.svelte';
  import NewPassword from './NewPassword.svelte';
  import Postgres from './Postgres.svelte';
  import RestoreDump from './RestoreDump.svelte';
  import NoBackup from './NoBackup.svelte';
  import ServiceChoice from './ServiceChoice.svelte';
  import { mayChange, reported, verbatim } from './app';
  import { dump, endings } from './dump';

  let { status, copies }: { status: AppStatus; copies: Snippet<[string]> } = $props();
  const app = $derived(status.Settings);
  const blank = {
    engine: 'postgres',
    name: '',
    existing: '',
    image: '',
    memoryMB: undefined,
    sizeMB: undefined,
    service: '',
    variable: '',
    parts: false,
    replica: false,
  };
  let form = $state({ ...blank });
  let noBackup = $state(false);
  const engines = { postgres: 'PostgreSQL', mariadb: 'MariaDB', valkey: 'Valkey (like Redis)' };
  const scope = $derived({ namespace: app.Namespace });
  const databases = query<Database[]>(() => url('/v1/databases', scope));
  // A database is an app of its own.
  const shown = $derived([...(app.Databases ?? []), ...(databases.data ?? []).filter(({ Name }) => Name === app.Name)]);
  const others = $derived(
    (databases.data ?? []).filter(({ Name }) => Name !== app.Name && !app.Databases?.some((own) => own.Name === Name)),
  );
  const chosenEngine = $derived(others.find(({ Name }) => Name === form.existing)?.Engine ?? form.engine);

  function reset(): void {
    noBackup = false;
    form = { ...blank };
  }

  async function add(): Promise<string> {
    const For = form.service ? `${app.Name}/${form.service}` : app.Name;
    const attachment = { For, Variable: form.variable.trim(), Parts: form.parts };
    if (form.existing) {
      return attach(form.existing, attachment);
    }
    const { engine, name, image, memoryMB, sizeMB } = form;
    const body = { Engine: engine, Name: name.trim(), Image: image.trim(), MemoryMB: memoryMB, SizeMB: sizeMB, ...attachment };
    const Replica = engine === 'postgres' && form.replica;
    return reported(await put<Result>(url('/v1/databases', scope), { ...body, Replica }, { noBackup }));
  }

  async function attach(name: string, body: { For: string; Detach?: boolean }): Promise<string> {
    return reported(await put<Result>(url(path`/v1/database/${name}/apps`, scope), body, { noBackup }));
  }
</script>

<Card title="Databases" flush>
  {#snippet actions()}
    {#if mayChange(app) && status.Kind !== 'database'}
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
          <Field label="Kind">
            <select bind:value={form.engine}>
              {#each Object.entries(engines) as [value, label] (value)}<option {value}>{label}</option>{/each}
            </select>
          </Field>
          <Field label="Name"><input placeholder="After the app" spellcheck="false" bind:value={form.name} /></Field>
          <Field label="Image" hint="One that works like the official image, such as pgvector/pgvector:pg17.">
            <input placeholder="The official one" spellcheck="false" bind:value={form.image} />
          </Field>
          <div class="columns" style:--column="140px">
            <Field label="Memory in MB">
              <input type="number" min="1" placeholder={form.engine === 'valkey' ? '256' : '512'} bind:value={form.memoryMB} />
            </Field>
            <Field label="Size in MB" hint="A volume with a size commits about half as fast.">
              <input type="number" min="1" placeholder="No limit" bind:value={form.sizeMB} />
            </Field>
          </div>
          {#if form.engine === 'postgres'}
            <Field label="Keep a replica on another machine, which takes over" inline>
              <input type="checkbox" bind:checked={form.replica} />
            </Field>
          {/if}
        {/if}
        <Field label="Variable" hint="It gets the database's URL, with its password.">
          <input
            class="mono"
            placeholder={chosenEngine === 'valkey' ? 'REDIS_URL' : 'DATABASE_URL'}
            {...verbatim}
            bind:value={form.variable}
          />
        </Field>
        <Field label="Also give its parts, such as PGHOST" inline><input type="checkbox" bind:checked={form.parts} /></Field>
        <ServiceChoice {app} shared bind:value={form.service} />
        {#if app.Services?.some((service) => service.ReleaseCommand)}<NoBackup bind:checked={noBackup} />{/if}
      </Action>
    {/if}
  {/snippet}
  <ul class="list" aria-label="Databases">
    {#each shown as { Name, Engine, Version, Volume, Apps, Warnings } (Name)}
      {const standing = $derived(status.DatabaseStandings?.[Name])}
      {const details = $derived(databases.data?.find((database) => database.Name === Name))}
      <li class="stack tight">
        <div class="row apart">
          <div class="row">
            <h3><a href={links.app(app.Namespace, Name)}>{Name}</a></h3>
            {#if standing}<Status word={standing.Word} />{/if}
            <span class="muted">{Engine} {Version}</span>
          </div>
          <div class="row">
            {#if mayChange(app)}<NewPassword name={Name} namespace={app.Namespace} />{/if}
            {#if Engine && session.may(app.Namespace, 'alloc-exec')}
              <Download label="Download a dump" small name="{Name}.{endings[Engine]}" read={() => dump(app.Namespace, Name)} />
            {/if}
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
        </div>
        {#if Name !== app.Name}{@render copies(Volume)}{/if}
        {#if Engine === 'postgres' && details}<Postgres
            database={details}
            namespace={app.Namespace}
            changes={mayChange(app)}
          />{/if}
        {#each Warnings ?? [] as warning, i (i)}<Notice tone="warn">{sentence(warning)}</Notice>{/each}
      </li>
    {:else}
      <li class="muted">None is attached.</li>
    {/each}
  </ul>
</Card>
