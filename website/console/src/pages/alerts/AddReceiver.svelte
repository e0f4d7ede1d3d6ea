<script lang="ts">
  import { Plus } from 'lucide';
  import type { Receiver } from '../../api/alerts';
  import { put } from '../../api/client';
  import { base64 } from '../../lib/base64';
  import Action from '../../ui/Action.svelte';
  import Field from '../../ui/Field.svelte';
  import Secret from '../../ui/Secret.svelte';

  const kinds: Record<string, { label: string; example: string; secret?: string }> = {
    slack: { label: 'Slack', example: 'https://hooks.slack.com/services/…' },
    discord: { label: 'Discord', example: 'https://discord.com/api/webhooks/…' },
    teams: { label: 'Microsoft Teams', example: 'https://….api.powerplatform.com/…' },
    mattermost: { label: 'Mattermost', example: 'https://chat.example.com/hooks/…' },
    telegram: { label: 'Telegram', example: 'https://api.telegram.org/botTOKEN/sendMessage?chat_id=CHAT' },
    pagerduty: { label: 'PagerDuty', example: 'https://events.pagerduty.com/v2/enqueue', secret: 'Integration key' },
    ntfy: { label: 'ntfy', example: 'https://ntfy.sh/TOPIC', secret: 'Access token' },
    email: { label: 'E-mail', example: 'smtp://USER@mail.example.com', secret: 'Password' },
    webhook: { label: 'Webhook', example: 'https://example.com/hook' },
    heartbeat: { label: 'Heartbeat, to a service that notices silence', example: 'https://hc-ping.com/…' },
  };
  const blank = { kind: 'slack', address: '', name: '', from: '', to: '', secret: '', ca: '', onlyCritical: false };
  let form = $state({ ...blank });
  let signingSecret = $state('');
  const kind = $derived(kinds[form.kind]);

  /** recipients splits a list after each address, since a name may have spaces and commas. */
  function recipients(list: string): string[] {
    return list.split(/(?<=@[^\s,;]+)[\s,;]+/).filter(Boolean);
  }

  async function add(): Promise<string> {
    const made = form.kind === 'webhook' ? `whsec_${base64(crypto.getRandomValues(new Uint8Array(32)))}` : '';
    const { Name } = await put<Receiver>('/v1/alerts/receivers', {
      Name: form.name.trim(),
      Kind: form.kind,
      URL: form.address.trim(),
      Secret: kind?.secret ? form.secret : made,
      From: form.kind === 'email' ? form.from.trim() : undefined,
      To: form.kind === 'email' ? recipients(form.to) : undefined,
      CA: form.ca.trim(),
      Severity: form.onlyCritical && form.kind !== 'heartbeat' ? 'critical' : '',
    });
    signingSecret = made;
    return `${Name} is added. Send it a test.`;
  }
</script>

<Action label="Add a receiver" icon={Plus} small confirm="Add" onclose={() => (form = { ...blank })} run={add}>
  <Field label="Kind">
    <select bind:value={form.kind}>
      {#each Object.entries(kinds) as [value, { label }] (value)}<option {value}>{label}</option>{/each}
    </select>
  </Field>
  <Field label="URL" hint="It is stored encrypted, and never shown again.">
    <input required autocomplete="off" spellcheck="false" placeholder={kind?.example} bind:value={form.address} />
  </Field>
  {#if form.kind === 'email'}
    <Field label="To"><input required placeholder="ops@example.com" bind:value={form.to} /></Field>
    <Field label="From" hint="Many providers accept only the account’s own address. The default is the first recipient.">
      <input placeholder="Steppe <alerts@example.com>" bind:value={form.from} />
    </Field>
  {/if}
  {#if kind?.secret}
    <Field label={kind.secret}><input type="password" autocomplete="new-password" bind:value={form.secret} /></Field>
  {/if}
  <Field label="Private authority" hint="Only if no public authority has signed the receiver’s certificate.">
    <textarea rows="2" spellcheck="false" placeholder="-----BEGIN CERTIFICATE-----" bind:value={form.ca}></textarea>
  </Field>
  <Field label="Name"><input placeholder={form.kind} bind:value={form.name} /></Field>
  {#if form.kind !== 'heartbeat'}
    <Field label="Only critical alerts" inline><input type="checkbox" bind:checked={form.onlyCritical} /></Field>
  {/if}
</Action>

{#if signingSecret}
  <Secret
    title="The webhook’s signing secret"
    text={signingSecret}
    hint="With it, your server can verify that a request comes from this cluster."
    onclose={() => (signingSecret = '')}
  />
{/if}
