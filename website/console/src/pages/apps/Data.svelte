<!-- @component An app's databases and volumes, with their backups. -->
<script lang="ts">
  import { Plus, Trash2 } from 'lucide';
  import type { AppStatus } from '../../api/apps';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Field from '../../ui/Field.svelte';
  import OperationList from '../operations/OperationList.svelte';
  import BackupAge from '../volumes/BackupAge.svelte';
  import { hostVolumes, pageOf, sourceOf } from '../volumes/volume';
  import Databases from './Databases.svelte';
  import RestoreApp from './RestoreApp.svelte';
  import ServiceChoice from './ServiceChoice.svelte';
  import { change, gather, mayChange, saveLabel, verbatim } from './app';

  let { status }: { status: AppStatus } = $props();
  let form = $state({ path: '', service: '', refused: '', force: false });
  // Consent to lose the files of one directory says nothing about another.
  const target = $derived(`${form.service}:${form.path.trim()}`);
  const refused = $derived(form.refused === target);
  const app = $derived(status.Settings);
  const volumes = hostVolumes();
  const mounts = $derived(gather(app, (service) => service.Volumes));
  const names = $derived([...mounts.map(({ Name }) => Name), ...(app.Databases ?? []).map(({ Volume }) => Volume)]);
  const stored = (name: string) =>
    (volumes.data ?? []).filter((each) => each.Namespace === app.Namespace && sourceOf(each.Name) === sourceOf(name));

  async function addVolume(): Promise<string> {
    try {
      return await change(app, { Service: form.service, AddVolumes: [form.path.trim()], Force: refused && form.force });
    } catch (error) {
      form.refused = error instanceof Error && error.message.includes('-force') ? target : '';
      form.force = false;
      throw error;
    }
  }
</script>

{#snippet copies(name: string)}
  {#each stored(name) as host (host.ID)}
    <div class="row small">
      <span class="muted">On {host.NodeName}. Last backup: <BackupAge {host} /></span>
      <a href={pageOf(host)}>Its backups</a>
    </div>
  {/each}
{/snippet}

<Databases {status} {copies} />

<Card title="Volumes" flush>
  {#snippet actions()}
    {#if mayChange(app) && status.Kind !== 'database'}
      <Action
        label="Add a volume"
        icon={Plus}
        small
        opens="volume"
        confirm={saveLabel(app)}
        onopen={() => (form = { path: '', service: '', refused: '', force: false })}
        run={addVolume}
      >
        <Field
          label="Path"
          hint="The files there move into the volume, and outlast releases. Its instances and scheduled commands share them, on one node."
        >
          <input class="mono" required placeholder="/app/media" {...verbatim} bind:value={form.path} />
        </Field>
        <ServiceChoice {app} shared bind:value={form.service} />
        {#if refused}
          <Field label="Add it anyway (-force)" inline><input type="checkbox" bind:checked={form.force} /></Field>
        {/if}
      </Action>
    {/if}
  {/snippet}
  <ul class="list" aria-label="Volumes">
    {#each mounts as { Name, Path, Source, service, users }, i (i)}
      <li class="stack tight">
        <div class="row apart">
          <span><strong class="mono">{Path || Name}</strong> <span class="muted">in {users.join(', ')}</span></span>
          {#if Source === 'setting' && mayChange(app)}
            <Action
              label="Remove {Path}"
              icon={Trash2}
              kind="danger"
              small
              iconOnly
              confirm="Remove"
              run={() => change(app, { Service: service, RemoveVolumes: [Path] })}
            >
              <p>The app no longer sees these files. They are kept, and are there again if you add the same path.</p>
            </Action>
          {/if}
        </div>
        {@render copies(Name)}
      </li>
    {:else}
      <li class="muted">It has no volume, so each release moves uploads and other files to the trash.</li>
    {/each}
  </ul>
</Card>

{#if status.Kind && names.length > 0 && session.may(app.Namespace, 'host-volume-delete')}
  <Card title="Restore">
    {#snippet actions()}<RestoreApp {app} volumes={names} />{/snippet}
    <p class="muted">Bring back its databases and volumes from one backup, with the release that fits them.</p>
  </Card>
{/if}

<OperationList namespace={app.Namespace} most={3} about={[app.Name, ...names]} />
