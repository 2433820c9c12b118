rack: {enabled: true}
