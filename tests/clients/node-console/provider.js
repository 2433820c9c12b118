// @ts-check
// An OpenID Connect provider on loopback, from the package oidc-provider. Its own pages load fonts from the internet, so
// all of them are replaced.

const crypto = require('node:crypto')
const http = require('node:http')
const { text } = require('node:stream/consumers')
const { freePort } = require('./support.js')

const CLIENT_SECRET = 'a secret+with/symbols'

/** @typedef {{ header: Record<string, unknown>, claims: Record<string, unknown>, key: crypto.KeyObject }} IdToken */

function newKey() {
  return { kid: crypto.randomUUID(), key: crypto.generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey }
}

/** @param {IdToken} token */
function sign({ header, claims, key }) {
  const signed = [header, claims].map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.')
  const signatures = {
    none: () => Buffer.alloc(0),
    HS256: () => crypto.createHmac('sha256', CLIENT_SECRET).update(signed).digest(),
    RS256: () => crypto.sign('sha256', Buffer.from(signed), key)
  }
  return `${signed}.${signatures[/** @type {keyof signatures} */ (header.alg)]().toString('base64url')}`
}

/** @param {string} body */
const page = (body) => `<!doctype html><html lang="en"><title>Provider</title><link rel="icon" href="data:,">${body}`

/**
 * Starts the provider. It is on another site than 127.0.0.1, so browsers apply their rules for cross-site cookies.
 * @param {string} base The console's origin and path prefix.
 */
async function startProvider(base) {
  const { default: Provider } = await import(require.resolve('oidc-provider'))
  const { createMemoryAdapter } = await import(require.resolve('oidc-provider/lib/adapters/memory_adapter.js'))
  // Keeps the sessions when a key rotation builds a new provider.
  const adapter = createMemoryAdapter()
  const port = await freePort()
  const issuer = `http://localhost:${port}`
  let signingKey = newKey()
  const control = {
    issuer,
    /** @type {Record<string, string[]>} */
    groups: {},
    /** @type {((token: IdToken) => void) | undefined} Changes each ID token, which is then signed again. */
    tamper: undefined,
    /** @type {((form: URLSearchParams) => Record<string, unknown>) | undefined} Responds to every POST instead. */
    script: undefined,
    isDown: false,
    idTokenSeconds: 3_600,
    /** @type {string[]} The grant types of the token requests that succeeded. */
    grants: [],
    rotateKey: () => {
      signingKey = newKey()
      provider = build()
    },
    /** Returns a token with these claims, without a login. @param {Record<string, unknown>} claims */
    issue: (claims) => {
      const iat = Math.floor(Date.now() / 1_000)
      return sign({ header: { alg: 'RS256', kid: signingKey.kid }, claims: { iss: issuer, iat, exp: iat + 600, ...claims }, key: signingKey.key })
    }
  }
  /** @param {(form: string) => string} render */
  const source = (render) => (/** @type {{ body: string }} */ ctx, /** @type {string} */ form) => { ctx.body = page(render(form)) }

  function build() {
    const { kid, key } = signingKey
    const built = new Provider(issuer, {
      adapter,
      clients: [
        {
          client_id: 'console',
          client_secret: CLIENT_SECRET,
          redirect_uris: [`${base}/console/sso/callback`],
          post_logout_redirect_uris: [`${base}/console/sign-in`]
        },
        {
          client_id: 'cli',
          token_endpoint_auth_method: 'none',
          grant_types: ['urn:ietf:params:oauth:grant-type:device_code', 'refresh_token'],
          response_types: []
        }
      ],
      jwks: { keys: [{ ...key.export({ format: 'jwk' }), kid }] },
      enabledJWA: { idTokenSigningAlgValues: ['RS256', 'HS256'] },
      cookies: { keys: ['test'] },
      pkce: { required: () => true },
      claims: { profile: ['groups', 'name'], email: ['email'] },
      conformIdTokenClaims: false,
      ttl: { IdToken: () => control.idTokenSeconds, AccessToken: 60, DeviceCode: 600, Grant: 600, Interaction: 600, RefreshToken: 600, Session: 600 },
      findAccount: (/** @type {unknown} */ _, /** @type {string} */ sub) => ({ accountId: sub, claims: () => ({ sub, name: sub.toUpperCase(), groups: control.groups[sub] }) }),
      renderError: (/** @type {{ body: string }} */ ctx, /** @type {unknown} */ error) => { ctx.body = page(JSON.stringify(error)) },
      features: {
        devInteractions: { enabled: false },
        revocation: { enabled: true },
        rpInitiatedLogout: {
          logoutSource: source((form) => `${form}<button form="op.logoutForm" name="logout" value="yes">End session</button>`)
        },
        deviceFlow: {
          enabled: true,
          userCodeInputSource: source((form) => form),
          userCodeConfirmSource: source((form) => `${form}<button form="op.deviceConfirmForm">Confirm</button>`),
          successSource: source(() => 'Approved')
        }
      }
    })
    built.use(async (/** @type {any} */ ctx, /** @type {() => Promise<void>} */ next) => {
      if (ctx.path.startsWith('/interaction/')) return interact(built, ctx)
      await next()
      if (!ctx.body?.id_token) return
      control.grants.push(ctx.oidc.params.grant_type)
      if (!control.tamper) return
      const [header, claims] = ctx.body.id_token.split('.', 2).map((/** @type {string} */ part) => JSON.parse(Buffer.from(part, 'base64url').toString()))
      const token = { header, claims, key }
      control.tamper(token)
      ctx.body.id_token = sign(token)
    })
    return built.callback()
  }

  /**
   * Accepts any user name, and consents to every scope.
   * @param {any} built
   * @param {any} ctx
   */
  async function interact(built, ctx) {
    const { params, session } = await built.interactionDetails(ctx.req, ctx.res)
    const accountId = session?.accountId ?? new URLSearchParams(await text(ctx.req)).get('name')
    if (!accountId) {
      ctx.body = page('<form method="post"><input name="name" aria-label="Name"><button>Authenticate</button></form>')
      return
    }
    const grant = new built.Grant({ accountId, clientId: params.client_id })
    grant.addOIDCScope(params.scope)
    ctx.status = 303
    ctx.redirect(await built.interactionResult(ctx.req, ctx.res, { login: { accountId }, consent: { grantId: await grant.save() } }))
  }

  let provider = build()
  const server = http.createServer(async (request, response) => {
    if (control.isDown) return request.socket.destroy()
    if (!control.script || request.method !== 'POST') return provider(request, response)
    const body = control.script(new URLSearchParams(await text(request)))
    response.writeHead(body.error ? 400 : 200, { 'content-type': 'application/json' }).end(JSON.stringify(body))
  })
  server.on('connection', (socket) => socket.unref())
  await new Promise((resolve) => server.listen(port, '127.0.0.1', () => resolve(undefined)).unref())
  return control
}

module.exports = { CLIENT_SECRET, newKey, startProvider }
