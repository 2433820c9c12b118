auth: {enabled: true}
secrets: {existingSecret: mine}
tls: {enabled: true, existingSecret: certificate}
