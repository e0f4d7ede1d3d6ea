<script lang="ts">
  import { Lock } from 'lucide';
  import { links } from '../../lib/links';
  import { router } from '../../lib/router.svelte';
  import { session } from '../../lib/session.svelte';
  import Card from '../../ui/Card.svelte';
  import Empty from '../../ui/Empty.svelte';
  import Page from '../../ui/Page.svelte';
  import Tabs from '../../ui/Tabs.svelte';
  import DeployForm from '../builds/DeployForm.svelte';
  import Edit from './Edit.svelte';
  import Workbench from './Workbench.svelte';
  import { drafts } from './draft.svelte';

  const allowed = $derived(session.namespaces('submit-job', 'register-job'));
  const namespace = $derived(router.param('namespace') || (allowed.includes('default') ? 'default' : (allowed[0] ?? '')));
  const edit = $derived(router.param('edit'));
  const tabs = [
    { id: '', label: 'Your code' },
    { id: 'image', label: 'An image' },
    { id: 'files', label: 'Compose, Kubernetes or job files' },
  ];
  // Nomad's address /ui/jobs/run is its editor.
  const asked = $derived(router.segments[0] === 'jobs' ? 'files' : router.param('from') || (router.param('image') && 'image'));
  const from = $derived(tabs.find(({ id }) => id === asked)?.id ?? '');

  const app = $derived({ name: router.param('name'), project: router.param('project') });
  const draft = $derived(
    from === 'files' ? drafts.files(namespace, app.project) : drafts.image(router.param('image'), router.param('port')),
  );
</script>

{#if !allowed.includes(namespace)}
  <Page title="Run something">
    <Card><Empty icon={Lock} title="Your token may not submit jobs{namespace && ` in the namespace ${namespace}`}" /></Card>
  </Page>
{:else if edit}
  {#key `${edit}@${namespace}`}<Edit id={edit} {namespace} />{/key}
{:else}
  <Page title="Run something" trail={[{ label: 'Apps', href: links.apps }]}>
    {#snippet actions()}
      {#if allowed.length > 1}
        <label class="row">
          <span class="muted">Namespace</span>
          <select bind:value={() => namespace, (namespace) => router.setParams({ namespace })}>
            {#each allowed as name (name)}<option>{name}</option>{/each}
          </select>
        </label>
      {/if}
    {/snippet}
    <Tabs {tabs} current={from} href={(id) => links.run({ from: id, namespace: router.param('namespace'), ...app })} />
    {#key JSON.stringify([from, namespace, app])}
      {#if !from}
        <DeployForm {namespace} />
      {:else}
        <Workbench {draft} {namespace} />
      {/if}
    {/key}
  </Page>
{/if}
