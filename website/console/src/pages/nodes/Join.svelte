<script lang="ts">
  import { KeyRound } from 'lucide';
  import { ApiError, get, put } from '../../api/client';
  import type { NewJoinToken } from '../../api/nodes';
  import { sharedAddress } from '../../lib/address';
  import { day, hour } from '../../lib/durations';
  import { sentence } from '../../lib/format';
  import { links } from '../../lib/links';
  import { router } from '../../lib/router.svelte';
  import { session } from '../../lib/session.svelte';
  import Action from '../../ui/Action.svelte';
  import Card from '../../ui/Card.svelte';
  import Code from '../../ui/Code.svelte';
  import Field from '../../ui/Field.svelte';
  import Forbidden from '../../ui/Forbidden.svelte';
  import Notice from '../../ui/Notice.svelte';
  import Page from '../../ui/Page.svelte';
  import Time from '../../ui/Time.svelte';
  import JoinTokens from './JoinTokens.svelte';

  let lifetime = $state(hour);
  let singleUse = $state(true);
  let created = $state.raw<NewJoinToken>();
  let installs = $state(true);
  let program = $state.raw({ SHA256: '', Arch: '', address: '' });
  let refusal = $state('');
  const role = $derived(router.param('role') === 'server' ? 'server' : 'client');
  const quoted = (word: string) => (/^[\w/:.-]*$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);
  // The new machine does not trust this agent's certificate yet, so the digest is what verifies the download.
  const installation = $derived([
    'f=$(mktemp)',
    `curl -fgk -o "$f" ${quoted(`${program.address}/v1/agent/program/${program.SHA256}`)}`,
    `echo "${program.SHA256}  $f" | sha256sum -c`,
    'install "$f" /usr/bin/steppe',
    'rm "$f"',
  ]);

  async function create(): Promise<undefined> {
    refusal = '';
    program = { ...(await get<typeof program>('/v1/agent/program')), address: await sharedAddress() };
    try {
      created = await put<NewJoinToken>('/v1/operator/join-tokens', { Role: role, TTL: lifetime, SingleUse: singleUse });
    } catch (error) {
      if (!(error instanceof ApiError && /no authority|tls block/.test(error.message))) {
        throw error;
      }
      refusal = error.message;
    }
  }
</script>

<Page
  title="Add a machine"
  lead="One command on a Linux machine makes it part of this cluster."
  trail={[{ label: 'Nodes', href: '/ui/clients' }]}
>
  {#if session.management}
    <Card title="1. Make a join token">
      <div class="columns" style:--column="240px">
        <Field
          label="Role"
          hint={role === 'server'
            ? 'Its token gives full control of the cluster. Three or five servers are best.'
            : 'Right for most machines.'}
        >
          <select bind:value={() => role, (to) => router.setParams({ role: to })}>
            <option value="client">Client: runs apps</option>
            <option value="server">Server: also keeps the cluster’s state</option>
          </select>
        </Field>
        <Field label="Valid for">
          <select bind:value={lifetime}>
            <option value={hour}>1 hour</option>
            <option value={day}>1 day</option>
            <option value={30 * day}>30 days</option>
          </select>
        </Field>
      </div>
      <Field label="Admit one machine only" inline><input type="checkbox" bind:checked={singleUse} /></Field>
      <div><Action label="Make a join token" icon={KeyRound} kind={created ? 'plain' : 'primary'} run={create} /></div>
      {#if refusal}
        <Notice tone="warn" title="Machines cannot join this cluster with a token" alert>
          <p>{sentence(refusal)}.</p>
          <p>
            An agent that was started with <code>-dev</code> is for one machine. Stop it, and run <code>steppe init</code> to start
            a cluster that others can join.
          </p>
        </Notice>
      {/if}
    </Card>

    <Card title="2. Run this on the new machine">
      {#if created}
        {const join = $derived(`steppe join ${quoted(created.Address)} ${created.Secret}`)}
        <Field label="Install Steppe first, from this cluster ({program.Arch})" inline>
          <input type="checkbox" bind:checked={installs} />
        </Field>
        <Code text={[...(installs ? installation : []), join].join(' &&\n')} />
        <p class="muted" role="status">
          Run it as root. It admits a {created.Role}, expires <Time at={created.ExpireTime} />, and is shown only this once. A
          machine of another architecture needs <a href={links.manual('install')}>its own package</a>.
        </p>
      {:else}
        <p class="muted">The command appears here once there is a token. It installs Steppe too.</p>
      {/if}
    </Card>

    <JoinTokens onwithdraw={(id) => (created = created?.ID === id ? undefined : created)} />
  {:else}
    <Forbidden what="the join tokens" />
  {/if}
</Page>
