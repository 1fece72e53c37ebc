// An OpenID provider on loopback; the port is the only argument. It needs no
// type annotations, so Node runs a copy named *.mjs.
//
// At the device endpoint, the secret of the client "form" is read only from the
// form, as by Dex, and that of "basic" only from the Authorization header.
import Provider from "oidc-provider";

const port = Number(process.argv[2]);
const provider = new Provider(`http://127.0.0.1:${port}`, {
  clients: ["holdfast", "form", "basic"].map((id) => ({
    client_id: id,
    client_secret: "client-secret",
    application_type: "native",
    redirect_uris: ["http://127.0.0.1/callback"],
    grant_types: ["authorization_code", "urn:ietf:params:oauth:grant-type:device_code"],
  })),
  claims: { profile: ["preferred_username"], groups: ["groups"] },
  features: { deviceFlow: { enabled: true } },
  pkce: { required: () => true },
  findAccount: (_, id) => ({
    accountId: id,
    claims: () => ({ sub: id, preferred_username: id, groups: [`team-${id}`] }),
  }),
});
provider.use(async (ctx, next) => {
  await next();
  const unread = ctx.get("authorization") ? "form" : "basic";
  if (ctx.oidc?.route === "device_authorization" && ctx.oidc.client?.clientId === unread) {
    ctx.status = 401;
    ctx.body = { error: "invalid_client" };
  }
});
provider.listen(port, "127.0.0.1");
